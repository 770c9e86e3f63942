package command

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/escape"
)

const exampleLog = "../../../../docs/examples/inc-5127.json"

// invoke runs a command in this process. Most tests of commands are in cmd/lkactor/e2e instead.
func invoke(t *testing.T, args []string, stdin io.Reader) (code int, stdout, stderr string) {
	t.Helper()
	var out, errs bytes.Buffer
	code = Run(context.Background(), args, stdin, &out, &errs)
	return code, out.String(), errs.String()
}

// A failingWriter fails as a full disk does.
type failingWriter struct{}

func (failingWriter) Write([]byte) (int, error) { return 0, errors.New("disk full") }

func TestOutputErrorIsReported(t *testing.T) {
	for _, args := range [][]string{
		{"replay", exampleLog}, {"check", exampleLog}, {"version"}, {"--help"},
		{"explain", exampleLog}, {"explain", "--json", exampleLog}, {"explain", "--format", "svg", exampleLog},
	} {
		var stderr strings.Builder
		code := Run(t.Context(), args, nil, failingWriter{}, &stderr)
		if want := "lkactor: cannot write the output: disk full\n"; code != cli.ExitOutput || stderr.String() != want {
			t.Errorf("%q: exit code %d, stderr %q; want %d, %q", args, code, &stderr, cli.ExitOutput, want)
		}
	}
}

func TestOutputErrorEndsTheWaitForInput(t *testing.T) {
	stdin, operations := io.Pipe()
	defer operations.Close()
	// After a full batch, replay reads on without waiting for the results to be written.
	go fmt.Fprint(operations, strings.Repeat("[]\n", 512))
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	code := Run(ctx, []string{"replay", "--format", "lines"}, stdin, failingWriter{}, io.Discard)
	if code != cli.ExitOutput || ctx.Err() != nil {
		t.Errorf("exit code %d, context error %v; want %d before the timeout", code, ctx.Err(), cli.ExitOutput)
	}
}

func TestReplayRejectsDeepNesting(t *testing.T) {
	code, _, stderr := invoke(t, []string{"replay", "-"}, strings.NewReader(strings.Repeat("[", 20_000)))
	if want := "stdin:1:10001: expected at most 10000 levels"; code != 2 || !strings.HasPrefix(stderr, want) {
		t.Errorf("exit code %d, stderr %q; want 2, %q", code, stderr, want)
	}
}

// replay answers each line as it arrives, and can be interrupted while it waits for the next.
func TestInteractiveReplay(t *testing.T) {
	stdin, operations := io.Pipe()
	defer operations.Close()
	results, stdout := io.Pipe()
	ctx, cancel := context.WithCancel(t.Context())
	var stderr strings.Builder
	done := make(chan int)
	args := []string{"replay", "--format", "lines", "-"}
	go func() { done <- Run(ctx, args, stdin, stdout, &stderr) }()

	fmt.Fprintln(operations, `["acquire",0,"a","L",5]`)
	if line, err := bufio.NewReader(results).ReadString('\n'); line != `["granted",1,5]`+"\n" {
		t.Errorf("got result %q and error %v, want a grant", line, err)
	}
	cancel()
	code := <-done
	if want := "lkactor: interrupted; results written: 1\n"; code != 130 || stderr.String() != want {
		t.Errorf("exit code %d, stderr %q; want 130, %q", code, &stderr, want)
	}
}

// Messages escape the control characters in file names, flags and flag values.
func TestHostileArguments(t *testing.T) {
	const hostile = "a\x1b[31m\r\x7f\u202e\xff"
	dir := t.TempDir()
	log := filepath.Join(dir, strings.ToValidUTF8(hostile, "")+".json") // APFS refuses other names
	if err := os.WriteFile(log, []byte(`[["acquire",5,"a","L",5],["read",4,"L","k"],`), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, args := range [][]string{
		{hostile}, {"--" + hostile}, {"replay", hostile}, {"replay", "--format", hostile, log}, {"replay", log},
		{"check", exampleLog, "--expect", hostile},
		{"check", log}, {"explain", log},
		{"explain", "--from", hostile, exampleLog}, {"explain", "--" + hostile, exampleLog},
		{"explain", "--lock", hostile, exampleLog}, {"explain", exampleLog, "-o", filepath.Join(dir, hostile, "x.svg")},
		{"explain", log, "-o", filepath.Join(dir, "x.svg")},
		{"version", hostile},
	} {
		_, stdout, stderr := invoke(t, args, strings.NewReader(""))
		if stderr == "" && !strings.HasPrefix(stdout, "No event matches") {
			t.Errorf("%q: got no error message", args)
		}
		for _, out := range []string{stdout, stderr} {
			if strings.ContainsFunc(strings.ReplaceAll(out, "\n", ""), escape.Hidden) || !utf8.ValidString(out) {
				t.Errorf("%q: the output %q contains unescaped characters", args, out)
			}
		}
	}
}

func TestIncidentCommandsInterrupted(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	for _, args := range [][]string{{"check", exampleLog}, {"check", "command_test.go"}, {"explain", exampleLog}} {
		var stdout strings.Builder
		code := Run(ctx, args, nil, &stdout, io.Discard)
		if code != cli.ExitInterrupted || stdout.Len() > 0 {
			t.Errorf("%q: exit code %d, stdout %q", args, code, &stdout)
		}
	}
}

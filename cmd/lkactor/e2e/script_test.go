package e2e

import (
	"bufio"
	"errors"
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"
)

var update = flag.Bool("update", false, "rewrite the files that scripts compare with stdout or stderr")

// TestScripts runs the scripts in testdata/script. They may use the commands of package testscript
// and those below. $REPO is the root of the repository.
//
//	go test ./cmd/lkactor/e2e -run Scripts/replay
func TestScripts(t *testing.T) { runScripts(t, "testdata/script") }

func runScripts(t *testing.T, dir string) {
	t.Parallel()
	repo, err := filepath.Abs("../../..")
	if err != nil {
		t.Fatal(err)
	}
	testscript.Run(t, testscript.Params{
		Dir:           dir,
		UpdateScripts: *update,
		Cmds: map[string]func(*testscript.TestScript, bool, []string){
			"exits":  cmdExits,
			"mode":   cmdMode,
			"record": cmdRecord,
			"serve":  cmdServe,
			"write":  cmdWrite,
		},
		Setup: func(env *testscript.Env) error {
			env.Setenv("REPO", repo)
			env.Setenv("XDG_STATE_HOME", os.DevNull)
			env.Values[serverKey{}] = new(scriptServer)
			return nil
		},
	})
}

func checkUsage(ts *testscript.TestScript, ok bool, usage string) {
	if !ok {
		ts.Fatalf("usage: %s", usage)
	}
}

// cmdExits is like exec, but requires a specific exit code.
func cmdExits(ts *testscript.TestScript, neg bool, args []string) {
	checkUsage(ts, !neg && len(args) >= 2, "exits CODE PROGRAM [ARG...]")
	code := 0
	err := ts.Exec(args[1], args[2:]...)
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		code = exit.ExitCode()
		err = nil
	}
	ts.Check(err)
	if strconv.Itoa(code) != args[0] {
		ts.Fatalf("exit code %d, want %s", code, args[0])
	}
}

// cmdMode checks the permissions of a file, following symbolic links.
func cmdMode(ts *testscript.TestScript, neg bool, args []string) {
	checkUsage(ts, !neg && len(args) == 2, "mode OCTAL FILE")
	info, err := os.Stat(ts.MkAbs(args[1]))
	ts.Check(err)
	if got := strconv.FormatUint(uint64(info.Mode().Perm()), 8); got != args[0] {
		ts.Fatalf("%s has mode %s, want %s", args[1], got, args[0])
	}
}

// cmdWrite creates a file that a txtar archive cannot hold. The text may contain Go's escape
// sequences, and gets no final newline.
func cmdWrite(ts *testscript.TestScript, neg bool, args []string) {
	checkUsage(ts, !neg && len(args) == 2, "write FILE TEXT")
	text, err := strconv.Unquote(`"` + strings.ReplaceAll(args[1], `"`, `\"`) + `"`)
	ts.Check(err)
	path := ts.MkAbs(args[0])
	ts.Check(os.WriteFile(path, []byte(text), 0o600))
}

// A scriptServer is the server that a script has started last.
type scriptServer struct{ cmd *exec.Cmd }

type serverKey struct{}

func (s *scriptServer) kill() {
	if s.cmd != nil {
		_ = s.cmd.Process.Kill()
		_ = s.cmd.Wait()
		s.cmd = nil
	}
}

// cmdServe runs "lkactor serve" with the given flags in the background, and sets $LKACTOR_SERVER to
// its address. It first kills the script's previous server. Tokens start at 1, unless the flags
// set a floor.
func cmdServe(ts *testscript.TestScript, neg bool, args []string) {
	checkUsage(ts, !neg, "serve [FLAG...]")
	server := ts.Value(serverKey{}).(*scriptServer)
	server.kill()

	var log strings.Builder
	cmd := exec.Command("lkactor", append([]string{"serve", "--listen", "127.0.0.1:0"}, args...)...)
	cmd.Dir = ts.MkAbs(".")
	cmd.Env = []string{"LKACTOR_TOKEN_FLOOR=0"}
	cmd.Stderr = &log
	stdout, err := cmd.StdoutPipe()
	ts.Check(err)
	ts.Check(cmd.Start())
	server.cmd = cmd
	ts.Defer(server.kill)

	line, _ := bufio.NewReader(stdout).ReadString('\n')
	match := regexp.MustCompile(`serves locks on (\S+) `).FindStringSubmatch(line)
	if match == nil {
		server.kill()
		ts.Fatalf("the server did not start: %s%s", line, &log)
	}
	ts.Setenv("LKACTOR_SERVER", match[1])
}

package command

import (
	"bytes"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

const docsDir = "../../../../docs"

var updateDocs = flag.Bool("update-docs", false, "regenerate the output and pictures in the documents")

func readFile(t *testing.T, file string) string {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// compareWithFile fails if the file differs from want. With -update-docs it rewrites the file.
func compareWithFile(t *testing.T, file, want string) {
	t.Helper()
	if *updateDocs {
		if err := os.WriteFile(file, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if readFile(t, file) != want {
		t.Errorf("%s is out of date; run go test -update-docs and review the diff", file)
	}
}

// connectionFlag matches the help of a flag that the reference lists only once.
var connectionFlag = regexp.MustCompile(`(?m)^ +--(api-key-file|ca|cert|connect-timeout|key|server) .*\n( {20,}\S.*\n)*`)

// appendHelp appends a section with the help of cmd, and one for each of its subcommands.
func appendHelp(t *testing.T, page *strings.Builder, cmd *cobra.Command) {
	args := strings.Fields(cmd.CommandPath())[1:]
	_, help, _ := invoke(t, append(args, "--help"), nil)
	if cmd.Flags().Lookup("connect-timeout") != nil {
		help = connectionFlag.ReplaceAllString(help, "") + "\nIt also takes the connection flags."
	}
	title := cmd.CommandPath()
	if cmd.Name() == "exit-codes" {
		title = "Exit codes"
	}
	fmt.Fprintf(page, "\n## %s\n\n```\n%s\n```\n", title, strings.TrimSpace(help))
	for _, sub := range cmd.Commands() {
		if !sub.Hidden {
			appendHelp(t, page, sub)
		}
	}
}

// The file shows every change of the help in a review.
func TestHelpIsCurrent(t *testing.T) {
	var page strings.Builder
	_, help, _ := invoke(t, []string{"locks", "--help"}, nil)
	fmt.Fprintf(&page, "\n## Connection flags\n\n```\n%s```\n", strings.Join(connectionFlag.FindAllString(help, -1), ""))
	appendHelp(t, &page, newRoot())
	compareWithFile(t, "testdata/help.txt", page.String())
}

// Each console block of these guides is a command and its output.
func TestConsoleBlocks(t *testing.T) {
	t.Chdir(filepath.Join(docsDir, "examples/incidents"))
	block := regexp.MustCompile("(?s)```console\n\\$ lkactor ([^\n]*)\n.*?```")
	rerun := func(old string) string {
		line := block.FindStringSubmatch(old)[1]
		args := strings.Fields(strings.ReplaceAll(line, "'", ""))
		var out bytes.Buffer
		code := Run(t.Context(), args, nil, &out, &out)
		if code != 0 {
			fmt.Fprintf(&out, "[exit code %d]\n", code)
		}
		return fmt.Sprintf("```console\n$ lkactor %s\n%s```", line, &out)
	}
	for guide, want := range map[string]int{"history.md": 2, "replay.md": 2} {
		document := filepath.Join("../../guides", guide)
		text := readFile(t, document)
		got := len(block.FindAllString(text, -1))
		if got != want {
			t.Errorf("%s has %d console blocks, want %d", guide, got, want)
		}
		compareWithFile(t, document, block.ReplaceAllStringFunc(text, rerun))
	}
}

// Each of these example logs breaks exactly one rule.
func TestINCReportsAreDiagnosed(t *testing.T) {
	t.Chdir(docsDir)
	for log, rule := range map[string]string{
		"counter-restarted.ndjson":       "Q2", // after a quiet night, the first write was rejected
		"one-token-twice.ndjson":         "Q2", // two jobs had the same token, one after the other
		"second-lease.ndjson":            "L5", // a late release gave the next job a second lease
		"second-write-rejected.ndjson":   "F1", // a job could write only once
		"lease-starts-on-inspect.ndjson": "T3", // a lease started when the lock was inspected
	} {
		code, stdout, _ := invoke(t, []string{"check", "examples/incidents/" + log}, nil)
		single := strings.HasSuffix(stdout, "\n1 problem found.\n")
		if code != 1 || !single || !strings.Contains(stdout, "(rule "+rule+")") {
			t.Errorf("%s: exit code %d, want one problem with rule %s:\n%s", log, code, rule, stdout)
		}
	}
}

func TestDocumentPictures(t *testing.T) {
	t.Chdir(docsDir)
	pictures := []struct{ name, log, title string }{
		{"inc-5127.svg", "examples/inc-5127.json", "INC-5127"},
		{"ring.svg", "examples/incidents/ring.ndjson", "A deadlock"},
	}
	for _, p := range pictures {
		code, svg, stderr := invoke(t, []string{"explain", p.log, "--format", "svg", "--title", p.title}, nil)
		if code != 0 {
			t.Fatalf("%s: exit code %d: %s", p.name, code, stderr)
		}
		compareWithFile(t, filepath.Join("pictures", p.name), svg)
	}
}

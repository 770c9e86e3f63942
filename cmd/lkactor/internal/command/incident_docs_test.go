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
)

var updateDocs = flag.Bool("update-docs", false, "regenerate docs/INCIDENTS.md and its pictures")

// compareWithFile fails if the file differs from want. With -update-docs it rewrites the file.
func compareWithFile(t *testing.T, file, want string) {
	t.Helper()
	if *updateDocs {
		if err := os.WriteFile(file, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if got, err := os.ReadFile(file); err != nil || string(got) != want {
		t.Errorf("%s is out of date (%v); run go test -update-docs and review the diff", file, err)
	}
}

// Each console block of the document is a command and its output.
func TestIncidentsDocument(t *testing.T) {
	document, err := filepath.Abs("../../../../docs/INCIDENTS.md")
	if err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile(document)
	if err != nil {
		t.Fatal(err)
	}
	t.Chdir("../../../../docs/examples/incidents")
	block, commands := regexp.MustCompile("(?s)```console\n\\$ lkactor ([^\n]*)\n.*?```"), 0
	updated := block.ReplaceAllStringFunc(string(text), func(old string) string {
		commands++
		line := block.FindStringSubmatch(old)[1]
		var out bytes.Buffer
		if code := Run(t.Context(), strings.Fields(strings.ReplaceAll(line, "'", "")), nil, &out, &out); code != 0 {
			fmt.Fprintf(&out, "[exit code %d]\n", code)
		}
		return fmt.Sprintf("```console\n$ lkactor %s\n%s```", line, &out)
	})
	if commands < 7 {
		t.Errorf("found only %d commands", commands)
	}
	compareWithFile(t, document, updated)
}

// The document's table names the rule that each INC report breaks.
func TestINCReportsAreDiagnosed(t *testing.T) {
	t.Chdir("../../../../docs")
	text, err := os.ReadFile("INCIDENTS.md")
	if err != nil {
		t.Fatal(err)
	}
	rows := regexp.MustCompile("(?m)^\\| `(.*\\.ndjson)` \\|.*\\| (\\w+) \\|$").FindAllStringSubmatch(string(text), -1)
	if len(rows) != 5 {
		t.Errorf("found %d reports, want 5", len(rows))
	}
	for _, row := range rows {
		code, stdout, _ := invoke(t, []string{"check", "examples/incidents/" + row[1]}, nil)
		single := strings.HasSuffix(stdout, "\n1 problem found.\n")
		if code != 1 || !single || !strings.Contains(stdout, "(rule "+row[2]+")") {
			t.Errorf("%s: exit code %d, want one problem with rule %s:\n%s", row[1], code, row[2], stdout)
		}
	}
}

func TestDocumentPictures(t *testing.T) {
	t.Chdir("../../../../docs")
	pictures := []struct{ name, log, title string }{
		{"late-write.svg", "examples/late-write.json", "Two jobs, one export"},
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

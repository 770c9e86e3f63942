package main

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

func read(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

var (
	goBlock     = regexp.MustCompile("(?s)```go\n(.*?)```")
	indentation = regexp.MustCompile(`(?m)^\t+`)
)

// Each piece of Go code in the guide must be an excerpt from an example.
func TestGuideShowsTheCode(t *testing.T) {
	names, err := filepath.Glob("../*/*.go")
	if err != nil {
		t.Fatal(err)
	}
	var examples strings.Builder
	for _, name := range names {
		examples.WriteString(indentation.ReplaceAllString(read(t, name), ""))
	}
	guide := read(t, "../../guides/actors.md")
	for _, block := range goBlock.FindAllStringSubmatch(guide, -1) {
		if !strings.Contains(examples.String(), indentation.ReplaceAllString(block[1], "")) {
			t.Errorf("no example has this code of actors.md:\n%s", block[1])
		}
	}
	for _, name := range []string{"main.go", "main_test.go"} {
		if !strings.Contains(guide, "```go\n"+read(t, name)+"```") {
			t.Errorf("actors.md does not show all of %s", name)
		}
	}
}

func TestProgramRuns(t *testing.T) {
	out, err := os.Create(filepath.Join(t.TempDir(), "stdout"))
	if err != nil {
		t.Fatal(err)
	}
	defer out.Close()
	stdout := os.Stdout
	os.Stdout = out
	main()
	os.Stdout = stdout
	if text := read(t, out.Name()); strings.Count(text, " finished\n") != 30 {
		t.Errorf("want 30 successes in:\n%s", text)
	}
}

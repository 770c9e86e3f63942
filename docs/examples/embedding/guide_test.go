package main

import (
	"os"
	"path/filepath"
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

func TestGuideShowsTheCode(t *testing.T) {
	guide := read(t, "../../guides/actors.md")
	for name, code := range map[string]string{
		"main.go":      read(t, "main.go"),
		"main_test.go": read(t, "main_test.go"),
	} {
		if !strings.Contains(guide, "```go\n"+code+"```") {
			t.Errorf("actors.md differs from %s", name)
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

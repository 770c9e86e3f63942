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

// Each piece of Go code in the actor guides must be an excerpt from an example.
func TestGuideShowsTheCode(t *testing.T) {
	names, err := filepath.Glob("../*/*.go")
	if err != nil {
		t.Fatal(err)
	}
	var examples strings.Builder
	for _, name := range names {
		examples.WriteString(indentation.ReplaceAllString(read(t, name), ""))
	}
	documents := []string{
		"start/concepts.md", "guides/graphs.md", "guides/job-actors.md",
		"guides/embedding.md", "guides/replicas.md", "guides/embedded-cluster.md",
	}
	for _, document := range documents {
		for _, block := range goBlock.FindAllStringSubmatch(read(t, "../../"+document), -1) {
			if !strings.Contains(examples.String(), indentation.ReplaceAllString(block[1], "")) {
				t.Errorf("no example has this code of %s:\n%s", document, block[1])
			}
		}
	}
}

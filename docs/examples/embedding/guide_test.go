package main

import (
	"bufio"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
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
		"guides/actors.md", "guides/actors-cluster.md", "guides/actors-operations.md", "guides/actors-testing.md",
		"reference/jobs.md",
	}
	for _, document := range documents {
		for _, block := range goBlock.FindAllStringSubmatch(read(t, "../../"+document), -1) {
			if !strings.Contains(examples.String(), indentation.ReplaceAllString(block[1], "")) {
				t.Errorf("no example has this code of %s:\n%s", document, block[1])
			}
		}
	}
	for name, guide := range map[string]string{"main.go": "actors.md", "main_test.go": "actors-testing.md"} {
		if !strings.Contains(read(t, "../../guides/"+guide), "```go\n"+read(t, name)+"```") {
			t.Errorf("%s does not show all of %s", guide, name)
		}
	}
}

// runMain returns the output of the program. It calls onStart when the first job has begun.
func runMain(t *testing.T, onStart func()) string {
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	output := make(chan string)
	go func() {
		lines := bufio.NewReader(r)
		first, _ := lines.ReadString('\n')
		onStart()
		rest, _ := io.ReadAll(lines)
		output <- first + string(rest)
	}()
	stdout := os.Stdout
	os.Stdout = w
	main()
	os.Stdout = stdout
	w.Close()
	return <-output
}

func TestProgramRuns(t *testing.T) {
	if text := runMain(t, func() {}); strings.Count(text, " finished\n") != 30 {
		t.Errorf("want 30 successes in:\n%s", text)
	}
}

func TestProgramDrainsOnSIGTERM(t *testing.T) {
	text := runMain(t, func() {
		self, _ := os.FindProcess(os.Getpid())
		self.Signal(syscall.SIGTERM)
	})
	started := strings.Count(text, " writes ")
	finished := strings.Count(text, " finished\n")
	dropped := strings.Count(text, " never ran: ")
	if finished != started || dropped == 0 || finished+dropped != 30 {
		t.Errorf("want the jobs that began to finish, and the others to never run:\n%s", text)
	}
}

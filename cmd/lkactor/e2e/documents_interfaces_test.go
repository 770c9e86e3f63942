//go:build linux && integration

package e2e

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"
)

// This test compiles code, so it does not run in parallel with those that depend on timing.
func TestBenchmarksGuide(t *testing.T) {
	blocks := parseBlocks(readDocument(t, "docs/guides/benchmarks.md"))
	command := strings.TrimSpace(blocks[blockWith(t, blocks, "-bench")].script)
	sh := newShell(t)
	sh.dir = repositoryRoot
	// Only the first row, because the second takes long on a busy machine.
	command = strings.Replace(command, "-bench DAG", "-bench DAG/memory", 1)
	sh.run(command+" -benchtime 1x", 0, `\nBenchmarkDAG/.* aborts/job.* jobs/s.*\nPASS`)
}

// Each response in the transcript must contain the JSON that follows its call after "#>".
func TestCurlTranscript(t *testing.T) {
	t.Parallel()
	sh := newShell(t)
	blocks := shellBlocks(sh, "docs/reference/protocol.md")
	wantBlocks(t, blocks, 2, 0)
	runBlocks(sh, blocks[:1])

	script := blocks[1].script
	var documented strings.Builder
	for line := range strings.Lines(script) {
		if text, ok := strings.CutPrefix(line, "#>"); ok {
			documented.WriteString(text)
		}
	}
	output := sh.run(script, 0, "(?s).+")

	wants := json.NewDecoder(strings.NewReader(documented.String()))
	responses := json.NewDecoder(strings.NewReader(output))
	for wants.More() || responses.More() {
		var got, want any
		check(t, responses.Decode(&got))
		check(t, wants.Decode(&want))
		if !containsJSON(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
	}
}

// containsJSON reports whether got equals want, apart from extra fields in non-empty objects.
func containsJSON(got, want any) bool {
	switch want := want.(type) {
	case map[string]any:
		object, ok := got.(map[string]any)
		if !ok {
			return false
		}
		if len(want) == 0 {
			return len(object) == 0
		}
		for key, value := range want {
			if !containsJSON(object[key], value) {
				return false
			}
		}
		return true
	case []any:
		list, ok := got.([]any)
		return ok && slices.EqualFunc(list, want, containsJSON)
	}
	return got == want
}

// The tests in recipes_test.go run the blocks that need a job's script or a crontab.
func TestShellGuide(t *testing.T) { runGuide(t, "shell", `\./(train|migrate|export)|pause\.env`, 4, 1) }

// TestDocumentPictures draws the timeline.
func TestReplayGuide(t *testing.T) { runGuide(t, "replay", "--format svg", 1, 1) }

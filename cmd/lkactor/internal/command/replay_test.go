package command

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli"
	"github.com/leasekeeper/lkactor/sequencer/oplog"
)

// compareRunWithReplay fails unless actors.ReplayArray returns the results or the error that replay
// prints for log. It returns the error from Run.
func compareRunWithReplay(t *testing.T, log string) error {
	t.Helper()
	code, stdout, stderr := invoke(t, []string{"replay", "--format", "array", "-"}, strings.NewReader(log))
	results, err := actors.ReplayArray(t.Context(), nil, []byte(log))
	if err == nil {
		want := strings.ReplaceAll(stdout, "\n", "")
		if code != cli.ExitOK || string(results) != want {
			t.Errorf("Run returned %.200s; replay exited with %d and printed %.200s", results, code, want)
		}
		return nil
	}
	want := strings.Replace(stderr, "stdin:", "log:", 1)
	if code != cli.ExitUnreadable || err.Error()+"\n" != want {
		t.Errorf("Run returned the error %q; replay exited with %d and printed %q", err, code, stderr)
	}
	if results != nil {
		t.Errorf("Run returned both an error and the results %.200s", results)
	}
	return err
}

func TestRunMatchesReplay(t *testing.T) {
	const inspect = `["inspect",0,"L"]`
	logs := map[string]string{
		"empty array":        "[]",
		"byte order mark":    "\ufeff[" + inspect + "]",
		"UTF-16":             "\xff\xfe[\x001\x00]\x00",
		"invalid operations": `[1, [], ["lock", 0], ["acquire", 0, "a", "L", 0], ["read", 0, "\ud800", "k"]]`,
		"several batches":    "[" + strings.Repeat(inspect+",", 5000) + inspect + "]",
	}
	files, err := filepath.Glob("../../../../actors/internal/model/reference/testdata/cases/*.json")
	if err != nil || len(files) == 0 {
		t.Fatalf("found no cases: %v", err)
	}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		var c struct{ Ops json.RawMessage }
		if err := json.Unmarshal(text, &c); err != nil {
			t.Fatal(err)
		}
		logs[filepath.Base(file)] = string(c.Ops)
	}
	for name, log := range logs {
		t.Run(name, func(t *testing.T) {
			if err := compareRunWithReplay(t, log); err != nil {
				t.Error(err)
			}
		})
	}
}

func TestRunFailsLikeReplay(t *testing.T) {
	for name, log := range map[string]string{
		"empty input":      "",
		"object":           `{"ops": []}`,
		"truncated":        `[["acquire", 0, "a", "L", 5], ["release", 1`,
		"trailing comma":   "[\n[\"inspect\", 0, \"L\"],\n]",
		"invalid escape":   `[["inspect", 0, "\x"]]`,
		"one per line":     "[\"inspect\", 0, \"L\"]\n[\"inspect\", 1, \"L\"]\n",
		"nested too deep":  strings.Repeat("[", 20_000),
		"operation length": `[["inspect", 0, "` + strings.Repeat("L", 16<<20) + `"]]`,
	} {
		t.Run(name, func(t *testing.T) {
			err := compareRunWithReplay(t, log)
			if _, ok := errors.AsType[*oplog.SyntaxError](err); !ok {
				t.Errorf("got error %v, want a syntax error", err)
			}
		})
	}
}

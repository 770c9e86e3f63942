//go:build linux && integration

package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"sync"
	"testing"
	"time"

	"github.com/leasekeeper/lkactor/actors/testutil/envtest"
	"github.com/leasekeeper/lkactor/bench/internal/harness"
)

// Each bug is a statement that is inserted at the start of a function. All bugs are compiled into
// one binary. The file name of the binary selects the bug that is active.
var bugs = []struct {
	name      string
	file      string
	function  string
	statement string
	fault     string
	want      error
}{
	{"grants-held-locks", "lockactor/lock.go", "compatible", "return true", "rolling", errOverlap},
	{"accepts-stale-tokens", "lockactor/cell/cell.go", "Write", "c.accepted = 0", "rolling", errNotLinearizable},
	{"drops-sessions", "sequencer/machine/sessions.go", "keepAlive",
		"m.closeSession(&pb.CloseSessionRequest{SessionId: req.SessionId})", "rolling", errLost},
	{"ignores-losses", "actors/client/lease_state.go", "wasMissing", "return", "jobs end", errSilentLoss},
	{"forgets-on-restart", "actors/durable/journal.go", "Open", "bugOS.RemoveAll(dir)", "kill all", errNotLinearizable},
}

func TestMain(m *testing.M) {
	unshare()
	envtest.Clear()
	m.Run()
}

func TestBrokenServersAreCaught(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("TMPDIR", dir)
	broken := buildBroken(t, dir)
	var wg sync.WaitGroup
	defer wg.Wait()
	for _, bug := range bugs {
		binary := filepath.Join(dir, bug.name)
		must(t, os.Link(broken, binary))
		wg.Go(func() {
			// The workload is random, so a short run can miss the bug.
			var err error
			for duration := 10 * time.Second; duration < 2*harness.Timeout; duration *= 2 {
				ctx, cancel := context.WithTimeout(t.Context(), duration)
				_, err = run(ctx, binary, bug.fault, duration)
				cancel()
				if errors.Is(err, bug.want) {
					return
				}
			}
			t.Errorf("%s: got %v, want %v", bug.name, err, bug.want)
		})
	}
}

// buildBroken builds lkactor with an overlay that adds the bugs, and returns its path.
func buildBroken(t *testing.T, dir string) string {
	root, err := harness.Root()
	must(t, err)
	replace := make(map[string]string)
	for _, bug := range bugs {
		path := filepath.Join(root, bug.file)
		source, err := os.ReadFile(path)
		must(t, err)
		function := regexp.MustCompile(`(?m)^func (\(.*?\) )?` + bug.function + `\(.*\{$`)
		if !function.Match(source) {
			t.Fatalf("%s has no function %s; update the bug %s", bug.file, bug.function, bug.name)
		}
		replacement := fmt.Appendf(nil, "$0 if bugOS.Args[0] == %q { %s }", filepath.Join(dir, bug.name), bug.statement)
		source = function.ReplaceAll(source, replacement)
		source = regexp.MustCompile(`(?m)^package \w+`).ReplaceAll(source, []byte(`$0; import bugOS "os"`))
		replace[path] = filepath.Join(dir, bug.name+".go")
		must(t, os.WriteFile(replace[path], source, 0o600))
	}
	encoded, err := json.Marshal(map[string]any{"Replace": replace})
	must(t, err)
	overlay := filepath.Join(dir, "overlay.json")
	binary := filepath.Join(dir, "broken")
	must(t, os.WriteFile(overlay, encoded, 0o600))
	must(t, harness.Build(root, "-overlay", overlay, "-ldflags=-s", "-o", binary, "./cmd/lkactor"))
	return binary
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

//go:build linux

package e2e

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
)

// Without a minimum heap, this log takes a second collection.
func TestReplayOfManyLocksCollectsOnlyOnce(t *testing.T) {
	t.Parallel()
	var log []byte
	for i := range 30_000 {
		log = fmt.Appendf(log, `["acquire",0,"c%d","L%[1]d",900]`+"\n", i)
	}
	for setting, wantOne := range map[string]bool{"": true, "export GOMEMLIMIT=1GiB;": false, "ulimit -v 4000000;": false} {
		cmd := exec.CommandContext(t.Context(), "sh", "-c", setting+"exec lkactor replay")
		cmd.Env = append(os.Environ(), "GODEBUG=gctrace=1", "GOMAXPROCS=2", "GOGC=", "GOMEMLIMIT=")
		cmd.Stdin = bytes.NewReader(log)
		var trace strings.Builder
		cmd.Stderr = &trace
		results, err := cmd.Output()
		granted, collections := bytes.Count(results, []byte("granted")), strings.Count(trace.String(), " MB goal")
		if err != nil || granted != 30_000 || (collections == 1) != wantOne {
			t.Errorf("with %q, got %d grants and error %v after these collections:\n%s", setting, granted, err, &trace)
		}
	}
}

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

// The minimum heap spares 30,000 locks every collection but perhaps the first, and ends for 50,000.
func TestReplayOfManyLocksCollectsRarely(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		locks       int
		setting     string
		least, most int
	}{
		{30_000, "", 0, 1},
		{30_000, "export GOMEMLIMIT=1GiB;", 2, 6},
		{30_000, "ulimit -v 4000000;", 2, 6},
		{50_000, "", 1, 3},
	} {
		var log []byte
		for i := range test.locks {
			log = fmt.Appendf(log, `["acquire",0,"c%d","L%[1]d",900]`+"\n", i)
		}
		cmd := exec.CommandContext(t.Context(), "sh", "-c", test.setting+"exec lkactor replay")
		cmd.Env = append(os.Environ(), "GODEBUG=gctrace=1", "GOMAXPROCS=2", "GOGC=", "GOMEMLIMIT=")
		cmd.Stdin = bytes.NewReader(log)
		var trace strings.Builder
		cmd.Stderr = &trace
		results, err := cmd.Output()
		granted, collections := bytes.Count(results, []byte("granted")), strings.Count(trace.String(), " MB goal")
		if err != nil || granted != test.locks || collections < test.least || collections > test.most {
			t.Errorf("with %+v, got %d grants and error %v after these collections:\n%s", test, granted, err, &trace)
		}
	}
}

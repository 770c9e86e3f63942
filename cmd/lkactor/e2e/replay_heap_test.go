package e2e

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"testing"
)

// Locks that stay in use need no collection, but garbage must not pile up beside a few of them.
func TestReplayCollectsOnlyWhenThereIsGarbage(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		locks, reads int
		setting      string
		collects     bool
	}{
		{20_000, 0, "GOGC=", false},
		{20_000, 0, "GOMEMLIMIT=1GiB", true},
		{2500, 300_000, "GOGC=", true},
	} {
		var log []byte
		for i := range test.locks {
			log = fmt.Appendf(log, `["acquire",0,"c%d","L%[1]d",900]`+"\n", i)
		}
		log = append(log, strings.Repeat(`["inspect",0,"L1"]`+"\n", test.reads)...)
		cmd := exec.CommandContext(t.Context(), "lkactor", "replay")
		cmd.Env = append(os.Environ(), "GODEBUG=gctrace=1", "GOMAXPROCS=2", "GOGC=", "GOMEMLIMIT=", test.setting)
		cmd.Stdin = bytes.NewReader(log)
		var trace strings.Builder
		cmd.Stderr = &trace
		results, err := cmd.Output()
		heaps := regexp.MustCompile(`(\d\d+)->\d+->\d+ MB`).FindAllStringSubmatch(trace.String(), -1) // not at start-up
		if err != nil || bytes.Count(results, []byte("granted")) != test.locks || (len(heaps) > 0) != test.collects || len(heaps) > 20 {
			t.Fatalf("with %+v, got error %v after these collections:\n%s", test, err, &trace)
		}
		if test.collects {
			if first, _ := strconv.Atoi(heaps[0][1]); first > 64 {
				t.Errorf("with %+v, the first collection waited for %d MB", test, first)
			}
		}
	}
}

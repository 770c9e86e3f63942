//go:build unix

package run

import (
	"testing"

	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/run/guard"
)

func TestJobThatWasCutShortFailsAndIsNotRecorded(t *testing.T) {
	inBubble(t, func(t *testing.T, h *harness) {
		result := guard.Result{StoppedLeftovers: true, CutShort: true, LeftoverNames: []string{"tee", "xz"}}
		f := h.flags("--lock a")
		f.skip.lock = "a"
		f.skip.once = "v"
		runs := 0
		for range 2 {
			check(t, h.run(f, func(*heldLocks) guard.Result {
				runs++
				return result
			}))
		}
		wantEqual(t, "runs", runs, 2)
		wantExit(t, exitAsCommand([]string{"job"}, result), cli.ExitFailed,
			`job left running \(tee, xz\) after 60s, .* add --stop-leftovers$`)
	})
}

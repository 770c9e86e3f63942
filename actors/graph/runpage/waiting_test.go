package runpage_test

import (
	"testing"
	"time"

	"github.com/leasekeeper/lkactor/actors/internal/runs"
)

func TestInterruptedRunBehindALiveRunShowsNoAttempt(t *testing.T) {
	workingAt := func(at time.Time) func(*runs.Row) error {
		return func(row *runs.Row) error {
			working := map[string]runs.Work{"load": {Since: at, Attempt: 1}}
			row.SetHeartbeat(runs.Heartbeat{At: at, Working: working}, nil)
			return nil
		}
	}
	tb := newTable(t, "live")
	tb.check(tb.runs.Backfill(t.Context(), "interrupted"))
	tb.start("interrupted", twoTasks, workingAt(time.Now().Add(-time.Hour)))
	tb.want("/?run=interrupted", "load attempt 1")

	tb.start("live", twoTasks, workingAt(time.Now()))
	tb.want("/?run=interrupted", "Queued behindlive", "2 pending", "!attempt 1", "!running since")
}

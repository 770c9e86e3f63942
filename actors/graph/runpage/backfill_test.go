package runpage_test

import "testing"

func TestBackfillWithLostRecordsCountsAsFailedBackfill(t *testing.T) {
	tb := newTable(t, "1")
	tb.start("1", "[]", succeed)
	tb.check(tb.runs.Backfill(t.Context(), "lost"))
	tb.start("lost", twoTasks, succeed)
	for _, target := range []string{"/", "/?state=failed"} {
		tb.want(target, "Runs: 1 of 1 done Backfill runs: 0 of 1 done, 1 failed")
	}
}

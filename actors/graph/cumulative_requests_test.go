package graph_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/leasekeeper/lkactor/actors/graph"
)

// The fan-out's list is already recorded, so only its part can ask the later day to redo its work.
func TestResumedPartOfACumulativeFanOutReachesTheLaterDays(t *testing.T) {
	withBooks(t, func(b *books) {
		load := b.fanOut(func() []string { return []string{"x"} })
		load.Cumulative = true
		b.submit("1", "2")
		b.breakWork("1 x", func(context.Context, graph.Attempt) error { return errSource })
		serve := func() {
			drain := b.serve(graph.Service{}, load)
			synctest.Sleep(time.Hour)
			b.check(drain())
			b.events = nil
		}
		serve()
		b.check(b.runs.Cancel(b.Context(), "1"))
		serve()
		b.resume("2")
		serve()
		b.wantStatus("2", "done")

		b.breakWork("1 x", func(context.Context, graph.Attempt) error { return nil })
		b.resume("1")
		b.release("1 x, 2 undo x, 2 list, 2 x", load)
	})
}

// A Checkpoint cannot be rolled back, so it must notice the restore before its work starts.
func TestCumulativeCheckpointDoesNotStartAfterARestore(t *testing.T) {
	withBooks(t, func(b *books) {
		total := b.task("total")
		total.Work = graph.Checkpoint(b.db, "total", b.work("total"))
		total.Cumulative = true
		b.submit("1", "2")
		b.release("1 total, 2 total", total)

		isRestored := false
		restore := func(query string) {
			if query == "after runs/g#00" && !isRestored {
				isRestored = true
				b.db.do(func() { delete(b.db.tokens, "runs/g#00") })
			}
		}
		b.runs = graph.RunsOf(&watchedLedger{b.db, restore}, "g")
		b.redo("1", "total")
		b.release("1 undo total, 1 total, 2 undo total, 2 total", total)
		if !isRestored {
			b.Error("the database was not restored")
		}
	})
}

func TestCorrectionLeavesACanceledLaterDayCanceled(t *testing.T) {
	withBooks(t, func(b *books) {
		b.load("1")
		b.setSource(10, "2")
		b.submit("2")
		b.check(b.runs.Cancel(b.Context(), "2"))
		b.correct("1")
		b.release("1 undo total, 1 undo sales, 1 sales, 1 total", b.tasks()...)
		b.wantStatus("2", "canceled")
	})
}

func TestSecondResumeKeepsTheDecisionToOmitACanceledDay(t *testing.T) {
	withBooks(t, func(b *books) {
		b.submit("1", "2")
		b.check(b.runs.Cancel(b.Context(), "1"))
		b.settle()
		b.resume("2")
		b.settle()
		b.wantStatus("2", "failed: a task has failed")
		b.setSource(10, "2")
		b.resume("2")
		b.settle()
		b.wantStatus("2", "done")
	})
}

package graph_test

import (
	"context"
	"testing"
	"time"

	"github.com/leasekeeper/lkactor/actors/graph"
	"github.com/leasekeeper/lkactor/actors/internal/runs"
)

func TestRedoneBackfillGoesBeforeLaterDays(t *testing.T) {
	withShop(t, func(s *shop) {
		s.check(s.runs.Backfill(s.Context(), "1", "2"))
		s.release("1 a, 2 a", s.task("a"))
		s.submit("3")
		s.release("3 a", s.task("a"))
		s.resume("1") // so that run 1 is unfinished when Redo is called
		for _, day := range []string{"1", "2", "3"} {
			s.redo(day, "")
		}
		s.submit("4")
		s.release("1 undo a, 1 a, 2 undo a, 2 a, 3 undo a, 3 a, 4 a", s.task("a"))
		if list, err := s.runs.List(s.Context(), graph.Query{Before: "3"}); err != nil || len(list) != 2 || !list[0].Backfill {
			s.Errorf("got %+v, %v, want the backfill in its old place", list, err)
		}
	})
}

func TestSubmitTakesOverAWaitingBackfill(t *testing.T) {
	withShop(t, func(s *shop) {
		s.check(s.runs.Backfill(s.Context(), "done", "1", "canceled", "4"))
		s.check(s.runs.Cancel(s.Context(), "canceled"))
		s.breakWork("1 a", panicking)
		s.release("done a", s.task("a"))
		s.submit("done", "canceled", "3", "4", "5")
		s.check(s.runs.Backfill(s.Context(), "5"))
		s.release("3 a, 4 a, 5 a", s.task("a"))
		if !s.wantStatus("done", "done").Backfill || !s.wantStatus("canceled", "canceled").Backfill {
			s.Error("a run that does not wait has moved")
		}
	})
}

// A slowWriter takes a minute to update each run, which gives a service time to react to the
// previous update.
type slowWriter struct{ *database }

func (w slowWriter) Runs() runs.Store { return slowTable{w.database.Runs()} }

type slowTable struct{ runs.Store }

func (t slowTable) Put(ctx context.Context, name string, row *runs.Row, recorded ...string) (bool, error) {
	time.Sleep(time.Minute)
	return t.Store.Put(ctx, name, row, recorded...)
}

func TestNoRunBeginsWhileSeveralAreCanceledOrResumed(t *testing.T) {
	withShop(t, func(s *shop) {
		s.check(s.runs.Backfill(s.Context(), "c", "a", "b"))
		s.breakWork("c a", panicking)
		defer s.serve(graph.Service{}, s.task("a"))()
		s.after(time.Second, "")
		operator := graph.RunsOf(slowWriter{s.db}, "g")
		wantError(s.T, operator.Cancel(s.Context(), "a", "b", "c", "typo"), graph.ErrUnknownRun)
		s.wantStatus("b", "wanted")
		s.check(operator.Cancel(s.Context(), "c", "a", "b", "a"))
		s.after(time.Minute, "")
		s.breakWork("c a", nil)
		s.check(operator.Resume(s.Context(), "b", "a", "c"))
		s.after(time.Minute, "c a, a a, b a")
	})
}

func TestFailedRunHoldsUpOthersOnceOverlapIsOff(t *testing.T) {
	withShop(t, func(s *shop) {
		s.submit("1")
		s.breakWork("1 a", panicking)
		drain := s.serve(graph.Service{Overlap: 2}, s.task("a"))
		s.after(time.Minute, "")
		s.check(drain())
		s.submit("2")
		s.release("", s.task("a"))
	})
}

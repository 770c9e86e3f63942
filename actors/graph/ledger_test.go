package graph_test

import (
	"context"
	"testing"
	"time"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/graph"
	"github.com/leasekeeper/lkactor/actors/locktest"
)

// An embeddingLedger could change the names of the records.
type embeddingLedger struct{ graph.Ledger[int] }

func TestOtherLedgersAreRefusedBeforeAnyWork(t *testing.T) {
	l := new(locktest.Ledger[int])
	for remedy, other := range map[string]graph.Ledger[int]{
		"wrap the task's function": embeddingLedger{l},
		"Commit in a Checkpoint":   new(locktest.Ledger[int]),
	} {
		_, err := graph.Run(t.Context(), nil, night(
			graph.Task{Name: "a", Work: graph.Checkpoint(l, "a", panicking)},
			graph.Task{Name: "b", Work: graph.Checkpoint(other, "b", panicking)}))
		wantError(t, err, client.ErrInvalidArgument)
		wantText(t, err, remedy)
	}
	wantText(t, graph.RunsOf(embeddingLedger{l}, "g").Submit(t.Context(), "1"), "wrap the task's function")
}

// This follows "A second database" in docs/reference/graph.md.
func TestSecondDatabaseIsWrittenOnceAndRedone(t *testing.T) {
	withShop(t, func(s *shop) {
		var second locktest.Ledger[int]
		tokens := func(a graph.Attempt) map[string]client.Token {
			return map[string]client.Token{"far": a.Lease("far").Token()}
		}
		crash := failing(1) // between the two records
		load := func(ctx context.Context, a graph.Attempt) error {
			_, err := second.Commit(ctx, "g/far", a.ID, tokens(a), func(int) error { return s.work("far")(ctx, a) })
			if err != nil {
				return err
			}
			return crash(ctx, a)
		}
		undo := func(ctx context.Context, a graph.Attempt, _ *transaction) error {
			return second.Undo(ctx, "g/far", a.ID, tokens(a), func(int) error { return s.work("undo far")(ctx, a) })
		}
		s.submit("1")
		defer s.serve(graph.Service{}, graph.Task{Name: "far", Work: graph.Checkpoint(s.db, "far", load), Undo: graph.Undo(undo)})()
		s.after(time.Minute, "1 far")
		s.redo("1", "")
		s.after(time.Minute, "1 undo far, 1 far")
		s.wantEnds("1 failed, 1 done, 1 done")
	})
}

package graph_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/graph"
	"github.com/leasekeeper/lkactor/actors/locktest"
)

// An embeddingLedger is a user's wrapper around a ledger. Graphs reject such wrappers, because a
// wrapper could change the keys of the records.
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
func TestSecondDatabaseHasItsOutputOnceAfterACrashAndARedo(t *testing.T) {
	withShop(t, func(s *shop) {
		var second locktest.Ledger[int]
		var source string
		var rows []string
		crash := failing(1) // after the second database commits, but before the task is recorded
		load := func(ctx context.Context, a graph.Attempt) error {
			tokens := map[string]client.Token{a.Lease("far").Scope(): a.Lease("far").Token()}
			if err := second.Undo(ctx, "g/far", a.ID, tokens, func(int) error { rows = nil; return nil }); err != nil {
				return err
			}
			_, err := second.Commit(ctx, "g/far", a.ID, tokens, func(int) error { rows = append(rows, source); return nil })
			return errors.Join(err, crash(ctx, a))
		}
		s.submit("1")
		for _, source = range []string{"first", "second", "third"} {
			s.redo("1", "")
			drain := s.serve(graph.Service{Backoff: time.Hour}, graph.Task{Name: "far", Work: graph.Checkpoint(s.db, "far", load)})
			s.after(time.Second, "")
			s.check(drain())
			want(s.T, "rows", strings.Join(rows, " "), source)
		}
		s.wantEnds("1 failed, 1 done, 1 done")
	})
}

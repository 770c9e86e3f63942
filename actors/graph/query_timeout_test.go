package graph_test

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/graph"
)

// The only task makes no queries, so the query that hangs always belongs to the service or to a run
// attempt.
func TestServedRunOutlastsATimeoutOfAnyQuery(t *testing.T) {
	for n, isReached := 1, true; isReached; n++ {
		withShop(t, func(s *shop) {
			s.submit("1")
			s.redo("1", "")
			s.db.hangsAt = s.db.queries + n
			defer s.serve(graph.Service{}, task("a", func(context.Context, graph.Attempt) error { return nil }))()
			for deadline := time.Now().Add(time.Minute); s.db.backup().runs[[2]string{"g", "1"}].State != "done"; time.Sleep(time.Second) {
				if time.Now().After(deadline) {
					s.Fatalf("the run hangs in query %d", n)
				}
			}
			s.db.do(func() { isReached, s.db.hangsAt = s.db.queries >= s.db.hangsAt, 0 })
		})
	}
}

// A blockedLedger takes 100 s to accept the token of a run attempt.
type blockedLedger struct{ *database }

func (l blockedLedger) Present(ctx context.Context, scope string, token client.Token) error {
	if err := sleep(100*time.Second)(ctx, graph.Attempt{}); err != nil {
		return err
	}
	return l.database.Present(ctx, scope, token)
}

func TestSlowDatabaseGetsMoreTimeAndAWarning(t *testing.T) {
	withShop(t, func(s *shop) {
		var log strings.Builder
		g := night(graph.Task{Name: "a", Work: graph.Checkpoint(blockedLedger{s.db}, "a", sleep(0))})
		g.Logger = slog.New(slog.NewTextHandler(&log, nil))
		s.check(check(s.T, s.env.Client, g, "a succeeded 1"))
		if !strings.Contains(log.String(), "no response within 1m30s; the database may be unreachable") {
			s.Errorf("got the log %q", &log)
		}
	})
}

func TestTaskOutlastsACheckThatTimesOut(t *testing.T) {
	withShop(t, func(s *shop) {
		first := graph.Task{Name: "first", Work: graph.Repeat(func(context.Context, graph.Attempt) error { return nil })}
		hang := graph.Task{Name: "hang", Work: graph.Commit(s.db, "hang", func(context.Context, graph.Attempt, *transaction) error {
			s.db.do(func() { s.db.hangsAt = s.db.queries + 1 })
			return nil
		})}
		first.After = []string{"hang"}
		ctx, cancel := context.WithTimeout(s.Context(), time.Minute)
		defer cancel()
		_, err := graph.Run(ctx, s.env.Client, night(hang, first))
		s.check(err)
	})
}

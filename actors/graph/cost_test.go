package graph_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/graph"
)

// This file tests the shortcuts that make a run cheap, and what can come between their steps.

func TestSubmitWakesTheService(t *testing.T) {
	withShop(t, func(s *shop) {
		s.breakWork("1 a", sleep(0))
		defer s.serve(graph.Service{}, s.task("a"))()
		synctest.Sleep(10 * time.Millisecond)
		s.submit("1")
		s.after(time.Millisecond, "1 a")
	})
}

func TestKeptRowsLetNoBackfillPass(t *testing.T) {
	withShop(t, func(s *shop) {
		s.check(s.runs.Backfill(s.Context(), "b1", "b2"))
		s.breakWork("b1 a", sleep(50*time.Millisecond))
		defer s.serve(graph.Service{Overlap: 1}, s.task("a"))()
		synctest.Sleep(10 * time.Millisecond)
		s.check(graph.RunsOf(s.db, "g").Submit(s.Context(), "1"))
		s.after(time.Minute, "b1 a, 1 a, b2 a")
	})
}

func TestChangeAfterThePollIsObeyed(t *testing.T) {
	for want, change := range map[string]func(*shop){
		"":    func(s *shop) { s.check(s.runs.Cancel(s.Context(), "1")) },
		"1 a": func(s *shop) { s.redo("1", "") },
		"stale": func(s *shop) {
			s.check(s.db.Present(s.Context(), "runs/g", client.Token(1)<<60))
		},
	} {
		withShop(t, func(s *shop) {
			s.submit("1")
			once := sync.OnceFunc(func() { change(s) })
			drain := s.serve(graph.Service{Build: func(context.Context, string) (graph.Graph, error) {
				once()
				return night(s.task("a")), nil
			}})
			defer drain()
			if want != "stale" {
				s.after(time.Minute, want)
				s.wantStatus("1", map[string]string{"": "canceled", "1 a": "done"}[want])
				return
			}
			s.after(time.Minute, "")
			wantError(s.T, drain(), client.ErrStaleToken)
			s.wantStatus("1", "wanted")
		})
	}
}

func TestRestoreBeforeTheLastWriteIsNoSuccess(t *testing.T) {
	withShop(t, func(s *shop) {
		s.submit("1")
		var backup contents
		s.breakWork("1 a", func(context.Context, graph.Attempt) error {
			backup = s.db.backup()
			return nil
		})
		restore := sync.OnceFunc(func() { s.db.restore(backup) })
		s.db.beforeEnd = func() bool { restore(); return true }
		defer s.serve(graph.Service{}, s.task("a"))()
		s.after(time.Minute, "1 a, 1 a")
		s.wantStatus("1", "done; a done")
	})
}

// join returns n Commits, a join, and n tasks from after.
func (s *shop) join(n int, before workFunc, after func(name string) graph.Task) graph.Graph {
	g, join := night(), graph.Task{Name: "join"}
	for i := range n {
		follower := after(fmt.Sprint("after-", i))
		follower.After = []string{"join"}
		join.After = append(join.After, fmt.Sprint("before-", i))
		g.Tasks = append(g.Tasks, s.commitOf(join.After[i], before), follower)
	}
	g.Tasks = append(g.Tasks, join)
	return g
}

func TestChecksAfterAJoinAreNotQuadratic(t *testing.T) {
	withShop(t, func(s *shop) {
		const n = 300
		_, err := graph.Run(s.Context(), s.env.Client, s.join(n, sleep(0), func(name string) graph.Task { return s.commitOf(name, sleep(0)) }))
		if err != nil || s.db.lookups > 50*n {
			s.Errorf("got %v after %d lookups", err, s.db.lookups)
		}
	})
}

func TestWitnessNoticesARestore(t *testing.T) {
	withShop(t, func(s *shop) {
		var backup contents
		save := sync.OnceFunc(func() { backup = s.db.backup() })
		calls := 0
		g := s.join(20, func(context.Context, graph.Attempt) error { save(); return nil }, func(name string) graph.Task {
			return s.commitOf(name, func(context.Context, graph.Attempt) error {
				if calls++; calls == 3 { // the transaction survives, as in a restore by SQL
					s.db.do(func() { s.db.contents = backup.clone() })
				}
				return nil
			})
		})
		g.Parallel = 1
		_, err := graph.Run(s.Context(), s.env.Client, g)
		s.check(err) // a record without its inputs would fail those
	})
}

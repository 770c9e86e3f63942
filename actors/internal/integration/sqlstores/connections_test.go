//go:build integration

package sqlstores

import (
	"context"
	"database/sql"
	"sync/atomic"
	"testing"
	"time"

	"github.com/leasekeeper/lkactor/actors/graph"
)

func TestCancelAndDoneWorkWhileTwoRunsFillAPool(t *testing.T) {
	h := newHarness(t, postgres)
	l := h.ledger()
	h.db.SetMaxOpenConns(4)
	started := make(chan struct{}, 100)
	build := func(_ context.Context, id string) (g graph.Graph, _ error) {
		for _, name := range numbered(4) {
			work := func(ctx context.Context, _ graph.Attempt, _ *sql.Tx) error {
				time.Sleep(200 * time.Millisecond) // so that the other transactions are open too
				_, err := l.Done(ctx, "other", id)
				started <- struct{}{}
				<-ctx.Done()
				return err
			}
			g.Tasks = append(g.Tasks, graph.Task{Name: name, Work: graph.Commit(l, h.table+id+name, work)})
		}
		return g, nil
	}
	rs := graph.RunsOf(l, h.table)
	h.check(rs.Submit(h.ctx, "a", "b"))
	ctx, cancel := context.WithTimeout(h.ctx, 30*time.Second)
	defer cancel()
	ends := 0
	go func() {
		<-started
		_ = rs.Cancel(ctx, "a", "b")
	}()
	drain, stop := context.WithCancel(ctx)
	defer stop()
	h.check(rs.Serve(ctx, h.engine(), graph.Service{Build: build, Overlap: 2, WaitContext: drain, OnEnd: func(graph.Ended) {
		ends++
		if ends == 2 {
			stop()
		}
	}}))
}

func TestManyOverlappingRunsShareFewConnections(t *testing.T) {
	const total = 400
	h := newHarness(t, postgres)
	h.db.SetMaxOpenConns(0)
	l := h.ledger()
	var peak atomic.Int64
	build := func(_ context.Context, id string) (graph.Graph, error) {
		work := func(ctx context.Context, _ graph.Attempt, tx *sql.Tx) error {
			_, err := tx.ExecContext(ctx, "SELECT pg_sleep(0.5)")
			return err
		}
		return graph.Graph{Tasks: []graph.Task{{Name: "load", Work: graph.Commit(l, h.table+id, work)}}}, nil
	}
	rs := graph.RunsOf(l, h.table)
	h.check(rs.Submit(h.ctx, numbered(total)...))
	ctx, cancel := context.WithTimeout(h.ctx, time.Minute)
	defer cancel()
	go func() {
		for ctx.Err() == nil {
			peak.Store(max(peak.Load(), int64(h.db.Stats().OpenConnections)))
			time.Sleep(time.Millisecond)
		}
	}()
	drain, stop := context.WithCancel(ctx)
	defer stop()
	var ends atomic.Int64
	h.check(rs.Serve(ctx, h.engine(), graph.Service{Build: build, Overlap: 200, WaitContext: drain, OnEnd: func(e graph.Ended) {
		if e.Err != nil {
			t.Errorf("run %s failed: %v", e.ID, e.Err)
		}
		if ends.Add(1) == total {
			stop()
		}
	}}))
	t.Logf("%d connections at most", peak.Load())
	// PostgreSQL allows 100 connections by default, and other clients need some of them.
	if peak.Load() > 90 {
		t.Errorf("the runs used %d connections, want at most 90", peak.Load())
	}
}

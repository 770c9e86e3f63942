//go:build integration

package sqlstores

import (
	"context"
	"database/sql"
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

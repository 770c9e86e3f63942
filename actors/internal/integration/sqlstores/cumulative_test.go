//go:build integration

package sqlstores

import (
	"context"
	"database/sql"
	"fmt"
	"testing"
	"time"

	"github.com/leasekeeper/lkactor/actors/fence/sqlfence"
	"github.com/leasekeeper/lkactor/actors/graph"
)

// counting returns a graph whose cumulative task stores how many days there are up to its own.
func (h *harness) counting(l sqlfence.Ledger) graph.Graph {
	count := func(ctx context.Context, a graph.Attempt, tx *sql.Tx) error {
		var earlier int
		query := h.bind("SELECT count(*) FROM " + h.table + " WHERE id < ?")
		if err := tx.QueryRowContext(ctx, query, a.ID).Scan(&earlier); err != nil {
			return err
		}
		_, err := tx.ExecContext(ctx, h.bind("INSERT INTO "+h.table+" VALUES (?, ?)"), a.ID, fmt.Sprint(earlier+1))
		return err
	}
	undo := func(ctx context.Context, a graph.Attempt, tx *sql.Tx) error {
		_, err := tx.ExecContext(ctx, h.bind("DELETE FROM "+h.table+" WHERE id = ?"), a.ID)
		return err
	}
	return h.graph("", graph.Task{Name: "count", Cumulative: true, Work: graph.Commit(l, h.table, count), Undo: graph.Undo(undo)})
}

func TestCumulativeTasksFollowTheOrderOfIDs(t *testing.T) {
	forEach(t, mainBackends, func(h *harness) {
		l := h.ledger()
		rs := graph.RunsOf(l, h.table)
		h.check(rs.Submit(h.ctx, "5", "4", "2"))
		ended := h.serve(rs, h.counting(l), 0)
		wantDone := func(ids ...string) {
			for _, id := range ids {
				h.wantEnd(ended, id, graph.RunDone)
			}
		}
		wantDone("2", "4", "5")
		h.check(rs.Backfill(h.ctx, "1"))
		wantDone("1", "2", "4", "5")
		if row := h.query("SELECT count(*) FROM " + h.table + " WHERE id = '5' AND body = '4'"); row != "1" {
			h.Error("the last day does not count four days")
		}

		// A day that has just been canceled keeps the days after it from being pruned.
		_, err := h.db.ExecContext(h.ctx, h.bind("INSERT INTO lkactor_runs (graph, id, state, home, queue, ended_at) VALUES (?, '3', 'canceled', 1, -1, ?)"),
			h.table, time.Now().Add(time.Hour).UnixMicro())
		h.check(err)

		h.check(rs.Prune(h.ctx, time.Now()))
		if left, err := rs.List(h.ctx, graph.Query{State: graph.RunDone}); err != nil || len(left) != 2 {
			h.Errorf("got %+v, %v, want the last two days", left, err)
		}
		h.check(rs.Redo(h.ctx, "4", "count"))
		h.wantEnd(ended, "4", graph.RunFailed)
		h.check(rs.Resume(h.ctx, "3"))
		wantDone("3", "4", "5")
	})
}

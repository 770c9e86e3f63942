//go:build integration

package sqlstores

import (
	"testing"

	"github.com/leasekeeper/lkactor/actors/graph"
	"github.com/leasekeeper/lkactor/actors/internal/runs"
)

const (
	dropIndexes = "ALTER TABLE lkactor_runs DROP INDEX queue, DROP INDEX home"
	// A migration tool chooses its own names, which may need quotes.
	renameIndexes = dropIndexes + ", ADD UNIQUE `runs-uq ``1` (queue, graph, turn, id), ADD UNIQUE `order` (home, graph, turn, id)"
)

func TestRunsAreServedWithAnyIndexNames(t *testing.T) {
	for name, change := range map[string]string{"renamed": renameIndexes, "missing": dropIndexes} {
		t.Run(name, func(t *testing.T) {
			forEach(t, mysqlBackends, func(h *harness) {
				h = h.newDatabase()
				l := h.ledger()
				h.exec(change)
				rs := graph.RunsOf(l, h.table)
				h.check(rs.Submit(h.ctx, "1"))
				h.wantEnd(h.serve(rs, graph.Graph{Tasks: []graph.Task{step("a", func() {})}}, 0), "1", graph.RunDone)
				if sum, err := rs.Summary(h.ctx); sum.Submitted[graph.RunDone] != 1 || err != nil {
					h.Errorf("got %+v, %v", sum, err)
				}
				if infos, err := rs.List(h.ctx, graph.Query{}); len(infos) != 1 || err != nil {
					h.Errorf("got %+v, %v", infos, err)
				}
			})
		})
	}
}

// rowsScanned returns the number of rows that the only connection has read in scans so far.
func (h *harness) rowsScanned() (total int) {
	for _, name := range []string{"Handler_read_next", "Handler_read_prev", "Handler_read_rnd_next"} {
		var count int
		h.check(h.db.QueryRowContext(h.ctx, "SHOW SESSION STATUS LIKE '"+name+"'").Scan(&name, &count))
		total += count
	}
	return total
}

func TestQueriesSkipFinishedRunsWithAnyIndexNames(t *testing.T) {
	const finished = 4000
	forEach(t, mysqlBackends, func(h *harness) {
		h = h.newDatabase()
		h.db.SetMaxOpenConns(1)
		l := h.ledger()
		h.addFinished(finished)
		table := l.Tables(l).Runs()
		wantFewRows := func(indexes string) {
			before := h.rowsScanned()
			_, err := table.Owned(h.ctx, h.table)
			h.check(err)
			_, err = table.Page(h.ctx, h.table, runs.Filter{}, runs.Row{HomeQueue: runs.Submitted}, 10)
			h.check(err)
			if n := h.rowsScanned() - before; n > finished/10 {
				h.Errorf("with the %s indexes, the queries have scanned %d rows", indexes, n)
			}
		}
		wantFewRows("usual")
		h.exec(renameIndexes)
		_, _ = table.Owned(h.ctx, h.table) // which fails, because the ledger still has the old name
		wantFewRows("renamed")
	})
}

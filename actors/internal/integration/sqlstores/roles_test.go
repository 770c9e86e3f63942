//go:build integration

package sqlstores

import (
	"testing"
	"time"

	"github.com/leasekeeper/lkactor/actors/fence/sqlfence"
	"github.com/leasekeeper/lkactor/actors/graph"
)

func TestRunRefusesARoleThatCannotSeeAPrunedOrCanceledRun(t *testing.T) {
	forEach(t, serverBackends, func(h *harness) {
		h = h.newDatabase()
		l := h.ledger()
		blind := h.newRole(h.table+"_a", "INSERT ON "+h.table,
			"SELECT, INSERT, UPDATE ON lkactor_fence", "SELECT, INSERT, UPDATE ON lkactor_ledger")
		engine := h.engine()
		for _, name := range []string{"pruned", "canceled"} {
			run := func(ledger sqlfence.Ledger) error {
				g := h.graph("1", h.insert(ledger, name, nil))
				g.Name = name
				_, err := graph.Run(h.ctx, engine, g)
				return err
			}
			rs := graph.RunsOf(l, name)
			h.check(rs.Submit(h.ctx, "1"))
			narrow := h.newRole(h.table+"_"+name[:1], "SELECT ON lkactor_fence", "SELECT, UPDATE ON lkactor_runs")
			h.wantAdvice(graph.RunsOf(sqlfence.NewLedger(narrow.db, h.dialect), name).Cancel(h.ctx, "1"), "lkactor_fence")
			if name == "pruned" {
				h.check(run(l))
				h.check(rs.Prune(h.ctx, time.Now()))
			} else {
				h.check(rs.Cancel(h.ctx, "1"))
			}
			h.wantAdvice(run(sqlfence.NewLedger(blind.db, h.dialect)), "grant the role SELECT, INSERT and UPDATE on lkactor_runs")
		}
		if rows := h.query("SELECT count(*) FROM " + h.table); rows != "1" {
			h.Errorf("the tasks have written %s rows, want 1", rows)
		}
	})
}

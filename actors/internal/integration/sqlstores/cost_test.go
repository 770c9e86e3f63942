//go:build integration

package sqlstores

import (
	"context"
	"database/sql"
	"fmt"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/leasekeeper/lkactor/actors/graph"
)

// The work has one request. Polls and heartbeats would add more as time passes, hence the bubble.
func TestRequestsOfAServedRun(t *testing.T) {
	h := newHarness(t, postgres)
	addr, trips := h.startRelay()
	h.inBubble(func(h *harness) {
		config, err := pgx.ParseConfig(h.dsn(addr))
		h.check(err)
		db := stdlib.OpenDB(*config, stdlib.OptionShouldPing(func(context.Context, stdlib.ShouldPingParams) bool { return false }))
		h.Cleanup(func() { db.Close() })
		db.SetMaxOpenConns(1) // so that each statement is prepared once
		h.db = db
		l := h.ledger()
		rs, task := graph.RunsOf(l, h.table), h.row(l, "a")
		task.Name = "a"
		ended := h.serve(rs, graph.Graph{Tasks: []graph.Task{task}}, 16)
		h.complete(rs, ended, "warm")

		const n, overhead = 320, 50 // the overhead is the submission, and statements that are new
		before := trips.Load()
		h.complete(rs, ended, numbered(n)...)
		got := trips.Load() - before
		h.Logf("%d runs have taken %d requests", n, got)
		if got > 11*n+overhead {
			h.Errorf("want at most %d", 11*n+overhead)
		}
	})
}

func TestRunEndsOnlyWithAllItsRecords(t *testing.T) {
	forEachLevel(t, mainBackends, func(h *harness) {
		l := h.ledger()
		h.check(graph.RunsOf(l, h.table).Submit(h.ctx, "1"))
		for i, name := range []string{h.table, h.table + ` "é?$1`} {
			_, err := l.Commit(h.ctx, name, "1", h.slot(i), func(*sql.Tx) error { return nil })
			h.check(err)
		}
		table := l.Tables(l).Runs()
		row, err := table.Get(h.ctx, h.table, "1", false)
		h.check(err)
		resubmitted := row
		resubmitted.SubmittedAt = row.SubmittedAt.Add(time.Second)
		if stored, err := table.Put(h.ctx, h.table, &resubmitted); stored || err != nil {
			h.Errorf("got %v, %v for the row of another submission", stored, err)
		}
		var got []bool
		for _, last := range []string{"missing", h.table + ` "é?$1`, h.table + ` "é?$1`} {
			stored, err := table.Put(h.ctx, h.table, &row, h.table, last)
			h.check(err)
			got = append(got, stored)
		}
		if fmt.Sprint(got) != "[false true true]" {
			h.Errorf("got %v", got)
		}
	})
}

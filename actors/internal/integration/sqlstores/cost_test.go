//go:build integration

package sqlstores

import (
	"context"
	"database/sql"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/leasekeeper/lkactor/actors/graph"
)

// countRequests runs test in a bubble, on one connection to PostgreSQL whose requests it counts.
func countRequests(t *testing.T, test func(h *harness, requests *atomic.Int64)) {
	h := newHarness(t, postgres)
	addr, requests := h.startRelay()
	h.inBubble(func(h *harness) {
		config, err := pgx.ParseConfig(h.dsn(addr))
		h.check(err)
		db := stdlib.OpenDB(*config, stdlib.OptionShouldPing(func(context.Context, stdlib.ShouldPingParams) bool { return false }))
		h.Cleanup(func() { db.Close() })
		db.SetMaxOpenConns(1) // so that each statement is prepared once
		h.db = db
		test(h, requests)
	})
}

// The work has one request, and takes no time.
func TestRequestsOfAServedRun(t *testing.T) {
	countRequests(t, func(h *harness, requests *atomic.Int64) {
		l := h.ledger()
		rs, task := graph.RunsOf(l, h.table), h.row(l, "a")
		task.Name = "a"
		ended := h.serve(rs, graph.Graph{Tasks: []graph.Task{task}}, 16)
		h.complete(rs, ended, "warm")

		const n = 320
		const overhead = 50 // for the submission, and for preparing statements
		before := requests.Load()
		h.complete(rs, ended, numbered(n)...)
		if got := requests.Load() - before; got > 11*n+overhead {
			h.Errorf("%d runs have taken %d requests, want at most %d", n, got, 11*n+overhead)
		}
	})
}

func TestRequestsWhileATaskWorks(t *testing.T) {
	countRequests(t, func(h *harness, requests *atomic.Int64) {
		l := h.ledger()
		work := func(context.Context, graph.Attempt) error { time.Sleep(10 * time.Second); return nil }
		rs, task := graph.RunsOf(l, h.table), graph.Task{Name: "a", Work: graph.Checkpoint(l, h.table, work)}
		ended := h.serve(rs, graph.Graph{Tasks: []graph.Task{task}}, 16)
		h.check(rs.Submit(h.ctx, "1"))
		synctest.Sleep(2 * time.Second)

		// In each second, the service polls five times for new runs, and reads the run's row twice.
		const seconds, perSecond = 2, 5 + 2
		before := requests.Load()
		synctest.Sleep(seconds * time.Second)
		if got := requests.Load() - before; got > seconds*perSecond {
			h.Errorf("%d s have taken %d requests, want at most %d", seconds, got, seconds*perSecond)
		}
		h.wantEnd(ended, "1", graph.RunDone)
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

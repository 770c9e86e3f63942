//go:build integration

package sqlstores

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/leasekeeper/lkactor/actors/fence"
	"github.com/leasekeeper/lkactor/actors/fence/sqlfence"
	"github.com/leasekeeper/lkactor/actors/graph"
)

// wide returns a fan-out whose parts have locks and ledgers of their own.
func (h *harness) wide(parts int, timeout time.Duration, work func()) graph.Graph {
	list := func(context.Context, graph.Attempt) ([]string, error) { return numbered(parts), nil }
	return h.graph("1", graph.Task{Name: "load", Work: graph.Expand(h.ledger(), h.table, list, func(name string) graph.Task {
		part := h.insert(sqlfence.NewLedger(h.db, h.dialect), name, func(*sql.Tx) { work() })
		return graph.Task{Work: part.Work, Timeout: timeout}
	})})
}

func TestPartsWaitForAConnectionOutsideTheirTimeout(t *testing.T) {
	t.Parallel()
	newHarness(t, postgres).inBubble(func(h *harness) {
		h.db.SetMaxOpenConns(4)
		h.mustRun(h.engine(), h.wide(100, 10*time.Second, func() { time.Sleep(500 * time.Millisecond) }))
	})
}

func TestOnlyPartsThatHaveStartedFinish(t *testing.T) {
	for _, way := range []string{"drain", "cancel"} {
		t.Run(way, func(t *testing.T) {
			t.Parallel()
			forEach(t, []backend{postgres, sqlite}, func(h *harness) {
				h.db.SetMaxOpenConns(4)
				var calls atomic.Int32
				var stop context.CancelFunc
				g := h.wide(1000, 0, func() {
					if calls.Add(1) > 20 {
						time.Sleep(500 * time.Millisecond)
					}
				})
				g.WaitContext, stop = context.WithCancel(h.ctx)
				defer stop()
				rs, c, ended := graph.RunsOf(h.ledger(), h.table), h.engine(), make(chan error)
				h.check(rs.Submit(h.ctx, "1"))
				go func() { _, err := graph.Run(h.ctx, c, g); ended <- err }()
				h.await("some parts", func() bool { return calls.Load() > 20 })
				if way == "drain" {
					stop()
				} else {
					h.check(rs.Cancel(h.ctx, "1"))
				}
				if err := <-ended; err == nil || calls.Load() > 100 {
					h.Errorf("got %.200v after %d parts", err, calls.Load())
				}
			})
		})
	}
}

// A query that takes 5 s makes room for another, hence the bubble.
func TestFanOutTakesFewConnections(t *testing.T) {
	test := func(h *harness) {
		var most atomic.Int64
		note := func() {
			for n := int64(h.db.Stats().InUse); n > most.Load(); {
				most.Store(n)
			}
		}
		g := h.wide(300, 0, note)
		for _, name := range numbered(300) {
			upload := graph.Checkpoint(h.ledger(), "upload"+name, func(context.Context, graph.Attempt) error { note(); return nil })
			if h.dialect != sqlfence.SQLite { // where the checks of these only read
				g.Tasks = append(g.Tasks, graph.Task{Name: name, Work: upload})
			}
		}
		h.mustRun(h.engine(), g)
		want := int64(32 + 8) // transactions and brief queries
		if h.dialect == sqlfence.SQLite {
			want = 1
		}
		if most.Load() > want {
			h.Errorf("it has used %d connections", most.Load())
		}
	}
	forEach(t, []backend{postgres, sqlite}, func(h *harness) { h.inBubble(test) })
}

// idleUntilDisconnected returns when the server has closed the connection of tx.
func (h *harness) idleUntilDisconnected(tx *sql.Tx) {
	selectID, selectIsOpen := "SELECT pg_backend_pid()", "SELECT count(*) > 0 FROM pg_stat_activity WHERE pid = "
	if h.dialect == sqlfence.MySQL {
		selectID, selectIsOpen = "SELECT connection_id()", "SELECT count(*) > 0 FROM information_schema.processlist WHERE id = "
	}
	var id string
	if tx.QueryRow(selectID).Scan(&id) != nil {
		return // it has been idle for long enough already
	}
	for isOpen := true; isOpen; time.Sleep(50 * time.Millisecond) {
		if err := h.db.QueryRowContext(h.ctx, selectIsOpen+id).Scan(&isOpen); err != nil {
			h.Error(err)
			return
		}
	}
}

func TestIdleTransactionUsesUpAnAttempt(t *testing.T) {
	for _, test := range []struct {
		backend
		setting, suffix string
	}{
		{postgres, "idle_in_transaction_session_timeout", "&%s=1000"},
		{postgresPQ, "idle_in_transaction_session_timeout", "&%s=1000"},
		{postgres, "transaction_timeout", "&%s=1000"},
		{postgresPQ, "transaction_timeout", "&%s=1000"},
		{mariadb, "idle_transaction_timeout", "?%s=1"},
		{mysql, "wait_timeout", "?%s=1"},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			h := newHarness(t, test.backend)
			if test.setting == "transaction_timeout" && h.query("SELECT count(*) FROM pg_settings WHERE name = 'transaction_timeout'") == "0" {
				t.Skip("transaction_timeout needs PostgreSQL 17")
			}
			h.ledger()
			h.dsn = func(addr string) string { return test.dsn(addr) + fmt.Sprintf(test.suffix, test.setting) }
			l := sqlfence.NewLedger(h.connect(h.location).db, h.dialect)
			slow := h.insert(l, "slow", h.idleUntilDisconnected)
			silent := graph.Task{Name: "silent", Work: graph.Commit(l, h.table, func(_ context.Context, _ graph.Attempt, tx *sql.Tx) error {
				h.idleUntilDisconnected(tx)
				return nil
			})}
			results, _ := graph.Run(h.ctx, h.engine(), h.graph("1", slow, silent))
			for _, r := range results {
				if r.Attempts != 1 || !strings.Contains(fmt.Sprint(r.Err), "database's "+test.setting) || errors.Is(r.Err, fence.ErrUnavailable) {
					t.Errorf("got %v", r)
				}
			}
		})
	}
}

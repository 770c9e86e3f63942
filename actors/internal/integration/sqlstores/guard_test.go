//go:build integration

package sqlstores

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"sync"
	"testing"

	"github.com/leasekeeper/lkactor/actors/fence"
	"github.com/leasekeeper/lkactor/actors/fence/sqlfence"
)

// A higher token that arrives during a callback waits for the commit.
func TestP2_SuccessorWaitsForCommit(t *testing.T) {
	forEachLevel(t, mainBackends, func(h *harness) {
		h.check(h.guard(71, noop))
		var successor <-chan error
		h.check(h.guard(71, func(tx *sql.Tx) error {
			successor = h.guardAsync(72, h.put("1", "successor"))
			h.awaitWaiter()
			return h.put("1", "predecessor")(tx)
		}))
		h.check(<-successor)
		err := h.guard(71, func(*sql.Tx) error { return errors.New("the callback ran") })
		h.wantError(err, fence.ErrStaleToken)
		h.wantRow("1", "successor")
	})
}

// A callback that had to wait does not read from a snapshot taken before the wait.
func TestP2_CallbackSeesPredecessorsWrites(t *testing.T) {
	forEachLevel(t, mainBackends, func(h *harness) {
		for _, token := range []fence.Token{71, 72} {
			err := h.guard(71, h.put("1", "old"))
			h.check(err)
			var got string
			var waiter <-chan error
			h.check(h.guard(71, func(tx *sql.Tx) error {
				waiter = h.guardAsync(token, h.get(&got))
				h.awaitWaiter()
				return h.put("1", "new")(tx)
			}))
			if err := <-waiter; got != "new" || err != nil {
				h.Errorf("token %d: read %q, %v; want the predecessor's write", token, got, err)
			}
		}
	})
}

// The same holds if the two writers have equal tokens and different isolation levels.
func TestP2_MixedIsolationLevels(t *testing.T) {
	for _, level := range postgres.levels {
		h := newHarness(t, postgres, sqlfence.Isolation(level))
		h.check(h.guard(71, h.put("1", "old")))
		var got string
		var waiter <-chan error
		readCommitted := sqlfence.New(h.db, h.dialect, sqlfence.Isolation(sql.LevelReadCommitted))
		h.check(readCommitted.Guard(h.ctx, h.table, 71, func(tx *sql.Tx) error {
			waiter = h.guardAsync(71, h.get(&got))
			h.awaitWaiter()
			return h.put("1", "new")(tx)
		}))
		if err := <-waiter; got != "new" || err != nil {
			h.Errorf("%v: read %q, %v; want the predecessor's write", level, got, err)
		}
	}
}

// The first writer of a scope has no row to lock, and must still make its successor wait.
func TestP2_SuccessorWaitsForFirstWriter(t *testing.T) {
	forEachLevel(t, mainBackends, func(h *harness) {
		var successor <-chan error
		h.check(h.guard(71, func(tx *sql.Tx) error {
			successor = h.guardAsync(72, h.put("1", "successor"))
			h.awaitWaiter()
			return h.put("1", "predecessor")(tx)
		}))
		h.check(<-successor)
		h.wantRow("1", "successor")
		h.wantToken(72)
	})
}

// Overlapping transactions of different scopes all commit, with a new, an equal or a higher token.
func TestSerializableScopesAreIndependent(t *testing.T) {
	h := newHarness(t, postgres, sqlfence.Isolation(sql.LevelSerializable))
	var overlap func(writers int, token fence.Token) error
	overlap = func(writers int, token fence.Token) error {
		if writers == 0 {
			return nil
		}
		scope := fmt.Sprint(h.table, "/", writers)
		return h.fence.Guard(h.ctx, scope, token, func(tx *sql.Tx) error {
			h.check(h.put(scope, "body")(tx))
			return overlap(writers-1, token)
		})
	}
	for _, token := range []fence.Token{1, 1, 2} {
		h.wantError(overlap(4, token), nil)
		h.exec("ANALYZE lkactor_fence") // the planner now prefers to scan the whole table
	}
}

// A writer that is overtaken while it waits for the lock gets ErrStaleToken or, if its snapshot
// predates the new token, ErrConflict.
func TestF1_WaiterIsOvertaken(t *testing.T) {
	for level, want := range map[sql.IsolationLevel]error{
		sql.LevelReadCommitted:  fence.ErrStaleToken,
		sql.LevelRepeatableRead: fence.ErrConflict,
		sql.LevelSerializable:   fence.ErrConflict,
	} {
		t.Run(level.String(), func(t *testing.T) {
			h := newHarness(t, postgres, sqlfence.Isolation(level))
			h.check(h.guard(70, noop))
			waiter := make(chan error, 1)
			h.check(h.guard(72, func(tx *sql.Tx) error {
				go func() { waiter <- h.guard(71, h.put("1", "stale")) }()
				h.awaitWaiter()
				return h.put("1", "new")(tx)
			}))
			h.wantError(<-waiter, want)
			err := h.guard(71, h.put("1", "stale"))
			h.wantError(err, fence.ErrStaleToken)
			h.wantRow("1", "new")
		})
	}
}

// deadlock makes two scopes update the rows 1 and 2 in opposite orders, and checks that exactly one
// of them fails with ErrConflict.
func (h *harness) deadlock() {
	h.check(h.guard(71, func(tx *sql.Tx) error {
		firstErr := h.put("1", "old")(tx)
		secondErr := h.put("2", "old")(tx)
		return errors.Join(firstErr, secondErr)
	}))

	var firstUpdates sync.WaitGroup
	firstUpdates.Add(2)
	results := make(chan error, 2)
	for first, second := range map[string]string{"1": "2", "2": "1"} {
		scope := h.table + "/" + first
		h.check(h.fence.Guard(h.ctx, scope, 71, noop))
		go func() {
			results <- h.fence.Guard(h.ctx, scope, 71, func(tx *sql.Tx) error {
				err := h.put(first, scope)(tx)
				firstUpdates.Done()
				firstUpdates.Wait()
				secondErr := h.put(second, scope)(tx)
				return errors.Join(err, secondErr)
			})
		}()
	}

	a := <-results
	b := <-results
	bothFailed := a != nil && b != nil
	if bothFailed || !errors.Is(errors.Join(a, b), fence.ErrConflict) {
		h.Errorf("got %v and %v, want one success and ErrConflict", a, b)
	}
	h.wantRow("2", h.query("SELECT body FROM "+h.table+" WHERE id = '1'"))
}

func TestDeadlockIsConflict(t *testing.T) {
	forEach(t, serverBackends, (*harness).deadlock)
}

func TestLockTimeoutIsConflict(t *testing.T) {
	forEach(t, allBackends, func(h *harness) {
		h.check(h.guard(70, noop))
		impatient := h.connect(h.location)
		impatient.db.SetMaxOpenConns(1)
		setTimeout := map[sqlfence.Dialect]string{
			sqlfence.PostgreSQL: "SET lock_timeout = 100",
			sqlfence.MySQL:      "SET innodb_lock_wait_timeout = 1",
			sqlfence.SQLite:     "PRAGMA busy_timeout = 0",
		}
		impatient.exec(setTimeout[h.dialect])
		h.check(h.guard(71, func(*sql.Tx) error {
			h.wantError(impatient.guard(72, noop), fence.ErrConflict)
			return nil
		}))
		h.wantToken(71)
	})
}

func TestCancellationWhileWaiting(t *testing.T) {
	forEach(t, allBackends, func(h *harness) {
		h.check(h.guard(71, noop))
		ctx, cancel := context.WithCancel(h.ctx)
		defer cancel()
		var err error
		h.check(h.guard(71, func(*sql.Tx) error {
			waiter := make(chan error)
			go func() { waiter <- h.fence.Guard(ctx, h.table, 72, h.put("1", "canceled")) }()
			h.awaitWaiter()
			cancel()
			err = <-waiter
			return nil
		}))
		if !errors.Is(err, context.Canceled) || errors.Is(err, fence.ErrOutcomeUnknown) ||
			errors.Is(err, sqlfence.ErrConnectionLost) {
			h.Errorf("got %v, want only context.Canceled", err)
		}
		h.wantRow("1", "")
	})
}

// The idle timeouts that docs/guides/fencing.md recommends unblock the successor of a frozen
// process.
func TestIdleTimeoutUnblocksSuccessor(t *testing.T) {
	forEach(t, serverBackends, func(h *harness) {
		h.check(h.guard(71, noop))
		frozen := h.connect(h.location)
		frozen.db.SetMaxOpenConns(1)
		setTimeout := map[string]string{
			postgres.name: "SET idle_in_transaction_session_timeout = '1s'",
			mariadb.name:  "SET idle_transaction_timeout = 1",
			mysql.name:    "SET wait_timeout = 1",
		}
		frozen.exec(setTimeout[h.name])
		err := frozen.guard(71, func(tx *sql.Tx) error {
			err := h.guard(72, h.put("1", "successor"))
			h.check(err)
			return h.put("1", "frozen")(tx)
		})
		h.wantError(err, sqlfence.ErrConnectionLost)
		h.wantRow("1", "successor")
	})
}

func TestConcurrentCreateSchema(t *testing.T) {
	forEach(t, mainBackends, func(h *harness) {
		h.exec("DROP TABLE lkactor_fence")
		h.exec("DROP TABLE lkactor_value")
		var wg sync.WaitGroup
		for i := range 8 {
			store := sqlfence.NewStore(h.connect(h.location).db, h.dialect)
			wg.Go(func() {
				h.wantError(store.CreateSchema(h.ctx), nil)
				err := store.Write(h.ctx, h.table, fmt.Sprint(i), "v", 1)
				h.wantError(err, nil)
			})
		}
		wg.Wait()
	})
}

// If the tables exist, CreateSchema needs no privilege to create tables, and does not create new
// ones that would shadow them.
func TestCreateSchemaUsesExistingTables(t *testing.T) {
	for _, setup := range []string{"SET ROLE pg_write_all_data", "SET search_path = pg_temp, public"} {
		h := newHarness(t, postgres)
		h.db.SetMaxOpenConns(1)
		h.check(h.guard(2, noop))
		h.exec(setup)
		h.check(sqlfence.NewStore(h.db, h.dialect).CreateSchema(h.ctx))
		h.exec("RESET ROLE")
		h.wantError(h.guard(1, noop), fence.ErrStaleToken)
	}
}

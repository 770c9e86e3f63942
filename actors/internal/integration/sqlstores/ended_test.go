//go:build integration

package sqlstores

import (
	"context"
	"database/sql"
	"errors"
	"strings"
	"testing"

	"github.com/leasekeeper/lkactor/actors/fence"
	"github.com/leasekeeper/lkactor/actors/fence/sqlfence"
)

// script returns a callback that sends text as one request.
func script(text string) callback {
	return func(tx *sql.Tx) error {
		_, err := tx.Exec(text)
		return err
	}
}

// The COMMIT unlocks the scope, so a successor can write before the callback's last statement.
func TestStaleWriteAfterScriptWithCommitIsReported(t *testing.T) {
	forEach(t, postgresBackends, func(h *harness) {
		err := h.guard(71, func(tx *sql.Tx) error {
			h.check(script("BEGIN; INSERT INTO " + h.table + " VALUES ('1', 'old'); COMMIT;")(tx))
			h.check(h.guard(72, h.put("1", "new")))
			return h.put("1", "stale")(tx)
		})
		h.wantError(err, sqlfence.ErrTxEnded)
		h.wantRow("1", "stale")
	})
}

func TestEndedTransactionIsReportedHoweverTheCallbackEnds(t *testing.T) {
	errCallback := errors.New("callback failed")
	endings := map[string]callback{
		"success":          noop,
		"error":            func(*sql.Tx) error { return errCallback },
		"failed statement": script("not SQL"),
		"ignored failure": func(tx *sql.Tx) error {
			_, _ = tx.Exec("not SQL")
			return nil
		},
	}
	forEach(t, allBackends, func(h *harness) {
		cases := [][]string{{"COMMIT"}, {"ROLLBACK"}, {"COMMIT", "BEGIN"}, {"ROLLBACK", "BEGIN"}}
		if h.dialect != sqlfence.SQLite {
			cases = append(cases, []string{"COMMIT AND CHAIN"}, []string{"ROLLBACK AND CHAIN"})
		}
		if h.dialect != sqlfence.MySQL { // its driver refuses scripts by default
			cases = append(cases, []string{"SELECT 1; COMMIT; SELECT 1"}, []string{"COMMIT; BEGIN"})
		}
		tokens := map[string]fence.Token{h.table: 71, h.table + "/other": 5}
		for _, statements := range cases {
			for name, end := range endings {
				var callbackErr error
				fn := func(tx *sql.Tx) error {
					for _, statement := range statements {
						h.check(script(statement)(tx))
					}
					callbackErr = end(tx)
					return callbackErr
				}
				check := func(method string, err error) {
					wrapsCause := callbackErr == nil || errors.Is(err, callbackErr)
					if !errors.Is(err, sqlfence.ErrTxEnded) || !wrapsCause {
						h.Errorf("%q, then %s: %s = %v, want ErrTxEnded", statements, name, method, err)
					}
				}
				check("Guard", h.guard(71, fn))
				check("GuardAll", h.fence.GuardAll(h.ctx, tokens, fn))
			}
		}
		h.check(h.guard(71, h.put("1", "next"))) // the pool is still usable
	})
}

// A caller retries ErrConflict, which would repeat the committed part of the script.
func TestConflictAfterCommitIsNotRetryable(t *testing.T) {
	forEach(t, postgresBackends, func(h *harness) {
		for _, text := range []string{"COMMIT", "COMMIT; BEGIN", "COMMIT AND CHAIN"} {
			err := h.guard(71, script(text+"; DO $$ BEGIN RAISE serialization_failure; END $$"))
			if !errors.Is(err, sqlfence.ErrTxEnded) || errors.Is(err, fence.ErrConflict) {
				h.Errorf("%q: got %v, want only ErrTxEnded", text, err)
			}
		}
	})
}

func TestAbortedTransactionKeepsItsError(t *testing.T) {
	forEach(t, postgresBackends, func(h *harness) {
		h.exec("INSERT INTO " + h.table + " VALUES ('taken', 'old')")
		for _, c := range []struct {
			name     string
			fn       callback
			conflict bool
		}{
			{"duplicate key", script("INSERT INTO " + h.table + " VALUES ('taken', 'new')"), false},
			{"missing savepoint", script("RELEASE SAVEPOINT other"), false},
			{"failure in a savepoint", script("SAVEPOINT own; SELECT 1/0"), false},
			{"statement timeout", script("SET LOCAL statement_timeout = 100; SELECT pg_sleep(60)"), false},
			{"deadlock", script("DO $$ BEGIN RAISE deadlock_detected; END $$"), true},
			{"serialization failure", func(tx *sql.Tx) error {
				h.exec("UPDATE " + h.table + " SET body = 'concurrent'")
				return h.put("taken", "new")(tx)
			}, true},
			{"open rows", func(tx *sql.Tx) error {
				rows, err := tx.Query("SELECT 'text' FROM generate_series(1, 3)")
				h.check(err)
				rows.Next()
				return errors.Join(rows.Scan(new(int)), rows.Err())
			}, false},
		} {
			var cause error
			err := h.guard(71, func(tx *sql.Tx) error {
				h.check(h.put("1", "lost")(tx))
				cause = c.fn(tx)
				return cause
			})
			misreported := errors.Is(err, fence.ErrOutcomeUnknown) || errors.Is(err, sqlfence.ErrConnectionLost)
			if cause == nil || !errors.Is(err, cause) || misreported || errors.Is(err, fence.ErrConflict) != c.conflict {
				h.Errorf("%s: got %v after the callback returned %v", c.name, err, cause)
			}
			h.wantRow("1", "")
			h.wantToken(0)
		}
	}, sqlfence.Isolation(sql.LevelSerializable))
}

func TestUnclosedRowsFailTheCall(t *testing.T) {
	h := newHarness(t, postgres)
	err := h.guard(71, func(tx *sql.Tx) error {
		h.check(h.put("1", "lost")(tx))
		tx.QueryRow("SELECT 1") // only Scan would close its rows
		return nil
	})
	if err == nil || !strings.Contains(err.Error(), "closes its rows") || errors.Is(err, sqlfence.ErrTxEnded) {
		t.Errorf("got %v, want advice to close the rows", err)
	}
	h.wantRow("1", "")
}

func TestCancellationIsNotAnEndedTransaction(t *testing.T) {
	forEach(t, postgresBackends, func(h *harness) {
		for _, duringStatement := range []bool{false, true} {
			ctx, cancel := context.WithCancel(h.ctx)
			err := h.fence.Guard(ctx, h.table, 71, func(tx *sql.Tx) error {
				h.check(h.put("1", "lost")(tx))
				if !duringStatement {
					cancel()
					return nil
				}
				blocker, err := h.db.BeginTx(h.ctx, nil)
				h.check(err)
				defer func() { h.check(blocker.Rollback()) }()
				h.check(h.put("2", "blocker")(blocker))
				result := make(chan error)
				go func() {
					_, err := tx.ExecContext(ctx, "INSERT INTO "+h.table+" VALUES ('2', 'blocked')")
					result <- err
				}()
				h.awaitWaiter()
				cancel()
				return <-result
			})
			cancel()
			if !errors.Is(err, context.Canceled) || errors.Is(err, fence.ErrOutcomeUnknown) {
				h.Errorf("got %v, want only context.Canceled", err)
			}
			h.check(h.guard(71, noop)) // waits for the first transaction
			h.wantRow("1", "")
		}
	})
}

//go:build integration

package sqlstores

import (
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"testing"

	"golang.org/x/sync/errgroup"

	"github.com/leasekeeper/lkactor/actors/fence/sqlfence"
)

func TestCallbackErrorRollsBackRowsAndToken(t *testing.T) {
	errCallback := errors.New("callback failed")
	forEachLevel(t, mainBackends, func(h *harness) {
		err := h.guard(71, h.put("1", "old"))
		h.check(err)
		err = h.guard(72, func(tx *sql.Tx) error {
			firstErr := h.put("1", "new")(tx)
			secondErr := h.put("2", "new")(tx)
			return errors.Join(firstErr, secondErr, errCallback)
		})
		h.wantError(err, errCallback)
		h.wantToken(71)
		h.wantRow("1", "old")
		h.wantRow("2", "")
	})
}

func TestGoroutinesShareTransaction(t *testing.T) {
	const rows = 32
	forEach(t, serverBackends, func(h *harness) {
		h.check(h.guard(71, func(tx *sql.Tx) error {
			var group errgroup.Group
			for i := range rows {
				group.Go(func() error { return h.put(fmt.Sprint(i), "x")(tx) })
			}
			return group.Wait()
		}))
		if got := h.query("SELECT count(*) FROM " + h.table); got != fmt.Sprint(rows) {
			h.Errorf("got %s rows, want %d", got, rows)
		}
	})
}

// runIgnoringErrors returns a callback that writes row 1, runs statements and writes row 2.
func (h *harness) runIgnoringErrors(statements ...string) callback {
	return func(tx *sql.Tx) error {
		_ = h.put("1", "before")(tx)
		for _, statement := range statements {
			_, _ = tx.Exec(statement)
		}
		_ = h.put("2", "after")(tx)
		return nil
	}
}

func TestGuardDetectsEndedTransaction(t *testing.T) {
	forEach(t, allBackends, func(h *harness) {
		cases := [][]string{{"COMMIT"}, {"ROLLBACK"}, {"COMMIT", "BEGIN"}, {"ROLLBACK", "BEGIN", "SAVEPOINT other"}}
		switch h.dialect {
		case sqlfence.MySQL:
			cases = append(cases, []string{"CREATE TABLE " + h.table + "_x (id INT)"},
				[]string{"LOCK TABLES " + h.table + " WRITE", "UNLOCK TABLES"})
		case sqlfence.SQLite:
			cases = append(cases, []string{"INSERT OR ROLLBACK INTO " + h.table + " VALUES ('1', 'duplicate')"})
		}
		for _, statements := range cases {
			if err := h.guard(71, h.runIgnoringErrors(statements...)); !errors.Is(err, sqlfence.ErrTxEnded) {
				h.Errorf("%q: got %v, want ErrTxEnded", statements, err)
			}
			err := h.guard(71, h.put("1", "next"))
			h.check(err) // the pool is still usable
			h.wantRow("1", "next")
		}
	})
}

func TestGuardAllowsSavepoints(t *testing.T) {
	forEach(t, allBackends, func(h *harness) {
		err := h.guard(71, h.runIgnoringErrors(
			"SAVEPOINT own", "DELETE FROM "+h.table, "ROLLBACK TO SAVEPOINT own", "RELEASE SAVEPOINT own"))
		h.check(err)
		h.wantRow("1", "before")
		h.wantRow("2", "after")
	})
}

// A full disk ends SQLite's transaction, so the next statement commits by itself.
func TestFullSQLiteEndsTransaction(t *testing.T) {
	h := newHarness(t, sqlite)
	h.db.SetMaxOpenConns(1)
	h.exec("PRAGMA max_page_count = 50")
	err := h.guard(71, func(tx *sql.Tx) error {
		fullErr := h.put("1", strings.Repeat("x", 1<<20))(tx)
		nextErr := h.put("2", "unfenced")(tx)
		return errors.Join(fullErr, nextErr)
	})
	h.wantError(err, sqlfence.ErrTxEnded)
	h.wantRow("2", "unfenced")
}

// After a failed statement, PostgreSQL can only roll back.
func TestIgnoredErrorFailsCommit(t *testing.T) {
	h := newHarness(t, postgres)
	err := h.guard(71, h.runIgnoringErrors("not SQL"))
	if err == nil || errors.Is(err, sqlfence.ErrTxEnded) {
		t.Errorf("got %v, want an error other than ErrTxEnded", err)
	}
	h.wantRow("1", "")
}

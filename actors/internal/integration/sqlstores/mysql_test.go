//go:build integration

package sqlstores

import (
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/leasekeeper/lkactor/actors/fence"
	"github.com/leasekeeper/lkactor/actors/fence/sqlfence"
)

// MariaDB also installs a program named mysqld.
func TestMySQLIsNotMariaDB(t *testing.T) {
	if version := newHarness(t, mysql).query("SELECT version()"); strings.Contains(version, "MariaDB") {
		t.Errorf("the server has version %s, want MySQL", version)
	}
}

func TestMySQLRefusesDDL(t *testing.T) {
	forEach(t, mysqlBackends, func(h *harness) {
		for _, ddl := range []string{"TRUNCATE %s", "DROP TABLE %s", "ALTER TABLE %s DROP body", "RENAME TABLE %s TO gone"} {
			err := h.guard(71, func(tx *sql.Tx) error {
				h.check(h.put("1", ddl)(tx))
				_, err := tx.Exec(fmt.Sprintf(ddl, h.table))
				return err
			})
			if !errors.Is(err, sqlfence.ErrTxEnded) || !strings.Contains(err.Error(), "use DELETE") {
				h.Errorf("%s: got %v, want ErrTxEnded with advice", ddl, err)
			}
			h.wantRow("1", ddl) // the server commits before it refuses the statement
		}
	})
}

func TestMySQLStaleWriteAfterTruncate(t *testing.T) {
	forEachLevel(t, mysqlBackends, func(h *harness) {
		err := h.guard(71, func(tx *sql.Tx) error {
			_, _ = tx.Exec("TRUNCATE " + h.table)
			h.check(h.guard(72, h.put("1", "new")))
			_, _ = tx.Exec("TRUNCATE " + h.table)
			_ = h.put("1", "stale")(tx)
			return nil
		})
		h.wantError(err, sqlfence.ErrTxEnded)
		h.wantRow("1", "new")
	})
}

// becomeVictim makes tx lose a deadlock, and returns the error of the failed statement.
func (h *harness) becomeVictim(tx *sql.Tx) error {
	rival, err := h.db.BeginTx(h.ctx, nil)
	h.check(err)
	for i := range 20 { // InnoDB rolls back the smaller transaction
		h.check(h.put(fmt.Sprint("rival", i), "x")(rival))
	}
	h.check(h.put("victim", "x")(tx))
	result := make(chan error, 1)
	go func() { result <- h.put("rival0", "x")(tx) }()
	h.check(h.put("victim", "x")(rival))
	h.check(rival.Rollback())
	return <-result
}

func TestMySQLStaleWriteAfterDeadlock(t *testing.T) {
	for _, want := range []error{fence.ErrConflict, sqlfence.ErrTxEnded} {
		ignoresErrors := want == sqlfence.ErrTxEnded
		forEach(t, mysqlBackends, func(h *harness) {
			err := h.guard(71, func(tx *sql.Tx) error {
				deadlockErr := h.becomeVictim(tx)
				h.check(h.guard(72, h.put("1", "new")))
				writeErr := h.put("1", "stale")(tx)
				if ignoresErrors {
					return nil
				}
				return errors.Join(deadlockErr, writeErr)
			})
			if !errors.Is(err, want) || errors.Is(err, fence.ErrOutcomeUnknown) != ignoresErrors {
				h.Errorf("got %v, want only %v", err, want)
			}
			h.wantRow("1", "new")
			h.wantRow("victim", "")
		})
	}
}

func TestMySQLReloadFromTemporaryTable(t *testing.T) {
	forEach(t, mysqlBackends, func(h *harness) {
		h.check(h.guard(71, func(tx *sql.Tx) error {
			for _, statement := range []string{
				"CREATE TEMPORARY TABLE staging (id text, body text)",
				"INSERT INTO staging VALUES ('1', 'new')",
				"DELETE FROM " + h.table,
				"INSERT INTO " + h.table + " SELECT * FROM staging",
				"DROP TEMPORARY TABLE staging",
			} {
				if _, err := tx.Exec(statement); err != nil {
					return err
				}
			}
			return nil
		}))
		h.wantRow("1", "new")
	})
}

func TestMySQLKeepsConnectionSettings(t *testing.T) {
	forEachLevel(t, mysqlBackends, func(h *harness) {
		const readOnly = "SET SESSION TRANSACTION READ ONLY"
		variable := "@@transaction_read_only"
		if h.name == mariadb.name {
			variable = "@@tx_read_only"
		}
		selectSettings := "SELECT concat_ws(' ', connection_id(), @@autocommit, " + variable + ")"
		h.db.SetMaxOpenConns(1)
		for _, setting := range []string{"SET autocommit = 1", "SET autocommit = 0", readOnly} {
			h.exec(setting)
			want := h.query(selectSettings)
			for _, result := range []error{nil, errors.New("callback failed")} {
				err := h.guard(71, func(*sql.Tx) error { return result })
				if setting != readOnly {
					h.wantError(err, result)
				}
				if got := h.query(selectSettings); got != want {
					h.Errorf("%s, then %v: got connection and settings %q, want %q", setting, err, got, want)
				}
			}
		}
	})
}

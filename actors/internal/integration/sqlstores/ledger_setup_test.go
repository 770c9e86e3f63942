//go:build integration

package sqlstores

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/leasekeeper/lkactor/actors/fence"
	"github.com/leasekeeper/lkactor/actors/fence/sqlfence"
)

// newDatabase returns a harness for a database that no other test uses, and that has no ledger. The
// database has the same name as the table.
func (h *harness) newDatabase() *harness {
	if h.dialect == sqlfence.SQLite {
		return h
	}
	h.exec("CREATE DATABASE " + h.table)
	c := *h
	c.dsn = func(addr string) string {
		return strings.NewReplacer("/postgres?", "/"+h.table+"?", ")/test", ")/"+h.table).Replace(h.dsn(addr))
	}
	own := c.connect(h.location)
	own.check(own.fence.CreateSchema(h.ctx))
	own.exec("CREATE TABLE " + h.table + " (id varchar(100) PRIMARY KEY, body text NOT NULL)")
	return own
}

// newRole creates a role with privileges such as "SELECT ON lkactor_fence", and connects as that role.
func (h *harness) newRole(name string, grants ...string) *harness {
	role := name
	if h.dialect == sqlfence.MySQL {
		role += "@'127.0.0.1'"
	}
	h.exec("CREATE USER " + role)
	for _, grant := range grants {
		h.exec("GRANT " + grant + " TO " + role)
	}
	c := *h
	c.dsn = func(addr string) string {
		return strings.NewReplacer("postgres@", name+"@", "root@", name+"@").Replace(h.dsn(addr))
	}
	return c.connect(h.location)
}

func (h *harness) wantAdvice(err error, advice string) {
	h.Helper()
	if !strings.Contains(fmt.Sprint(err), advice) {
		h.Errorf("got error %v, want one that says %q", err, advice)
	}
}

// wantEarlyError checks that an error has advice, and does not blame the work, which never began.
func (h *harness) wantEarlyError(err error, advice string) {
	h.Helper()
	if h.wantAdvice(err, advice); strings.Contains(fmt.Sprint(err), "callback") {
		h.Errorf("the error %q blames the callback", err)
	}
}

func TestLedgerRejectsInvalidInput(t *testing.T) {
	h := newHarness(t, sqlite)
	l := h.ledger()
	for _, bad := range []string{"", "a\x00b", "\xff", strings.Repeat("x", 1025)} {
		for field, key := range map[string][2]string{"job": {bad, "mon"}, "value": {"load", bad}} {
			_, commitErr := l.Commit(h.ctx, key[0], key[1], h.slot(0), h.mustNotRun)
			_, doneErr := l.Done(h.ctx, key[0], key[1])
			for _, err := range []error{commitErr, doneErr} {
				h.wantError(err, fence.ErrInvalid)
				h.wantEarlyError(err, "the ledger's "+field)
			}
		}
	}
	for _, tokens := range []map[string]fence.Token{nil, {"": 1}, {"lock": 0}} {
		_, err := h.commit("mon", tokens, h.mustNotRun)
		h.wantError(err, fence.ErrInvalid)
	}
}

// Fence.CreateSchema must not create the ledger, because the roles that call it may lack the right.
func TestLedgerNeedsItsOwnCreateSchema(t *testing.T) {
	const advice = "call Ledger.CreateSchema"
	forEach(t, allBackends, func(h *harness) {
		h.exec("DROP TABLE IF EXISTS lkactor_ledger")
		h.check(h.fence.CreateSchema(h.ctx))
		_, err := h.commit("mon", h.slot(0), h.mustNotRun)
		h.wantEarlyError(err, advice)
		_, err = sqlfence.NewLedger(h.db, h.dialect).Done(h.ctx, h.table, "mon")
		h.wantEarlyError(err, advice)

		h.exec("DROP TABLE lkactor_fence")
		_, err = h.commit("mon", h.slot(0), h.mustNotRun)
		h.wantEarlyError(err, advice)
		h.ledger()

		// The advice would be wrong for a table of the work.
		_, err = h.commit("mon", h.slot(0), script("DELETE FROM missing"))
		if err == nil || strings.Contains(err.Error(), advice) {
			h.Errorf("got %v, want only the callback's error", err)
		}
		h.wantCommit("mon", h.slot(0), noop, true)
	})
}

func TestLedgerNamesMissingGrant(t *testing.T) {
	var grants []string
	for _, table := range []string{"lkactor_fence", "lkactor_ledger"} {
		grants = append(grants, "SELECT ON "+table, "INSERT ON "+table, "UPDATE ON "+table)
	}
	forEach(t, serverBackends, func(h *harness) {
		h = h.newDatabase()
		h.ledger()
		for i, missing := range grants {
			role := h.newRole(fmt.Sprint(h.table, "_", i), slices.Delete(slices.Clone(grants), i, i+1)...)
			l := sqlfence.NewLedger(role.db, h.dialect)
			for range 2 { // a retry must repeat the failed check
				_, err := l.Commit(h.ctx, h.table, missing, h.slot(i), h.mustNotRun)
				h.wantEarlyError(err, "grant the role SELECT, INSERT and UPDATE")
			}
		}
		role := h.newRole(h.table, grants...)
		role.wantCommit("mon", h.slot(0), noop, true)
		role.wantCommit("mon", h.slot(0), h.mustNotRun, false)
	})
}

// The default search path begins with the role's own schema, where other roles would not look.
func TestLedgerIsSharedByRoleWithOwnSchema(t *testing.T) {
	h := newHarness(t, postgres).newDatabase()
	role := h.newRole(h.table, "ALL ON lkactor_fence", "CREATE ON SCHEMA public")
	h.exec("CREATE SCHEMA AUTHORIZATION " + h.table)
	role.ledger()
	role.wantCommit("mon", h.slot(0), noop, true)
	h.ledger()
	h.wantCommit("mon", h.slot(0), h.mustNotRun, false)
}

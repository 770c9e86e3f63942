//go:build integration

package sqlstores

import (
	"context"
	"database/sql"
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/leasekeeper/lkactor/actors/fence"
)

// These tests use docs/deploy/fence.sql from Go. Its own tests are in the Python client's
// test_trigger.py.

// protect installs fence.sql for the duration of the test, and attaches its trigger to a table.
func (h *harness) protect(table, pattern string) {
	install, err := os.ReadFile("../../../../docs/deploy/fence.sql")
	h.check(err)
	h.exec(string(install))
	h.exec("CREATE OR REPLACE TRIGGER fence BEFORE INSERT OR UPDATE ON " + table +
		" EXECUTE FUNCTION lkactor_require_fence('" + pattern + "')")
	h.Cleanup(func() {
		_, err := h.db.Exec("DROP TABLE IF EXISTS lkactor_fence")
		h.check(err)
	})
}

func TestP7GuardSatisfiesTheTrigger(t *testing.T) {
	forEachLevel(t, []backend{postgres}, func(h *harness) {
		for scope, pattern := range map[string]string{"lock": "lock", "pool#3": "pool#*", "nul\x00": "nul*"} {
			h.protect(h.table, pattern)
			for _, token := range []fence.Token{1, 1, 2} {
				h.check(h.fence.Guard(h.ctx, scope, token, h.put("1", pattern)))
			}
			h.wantError(h.fence.Guard(h.ctx, scope, 1, h.put("1", "stale")), fence.ErrStaleToken)
			err := h.fence.Guard(h.ctx, "other", 3, h.put("1", "wrong scope"))
			if pgErr, ok := errors.AsType[*pgconn.PgError](err); !ok || pgErr.Code != "LK002" {
				h.Errorf("got error %v for the wrong scope, want LK002", err)
			}
			h.wantRow("1", pattern)
		}
	})
}

func TestP7GuardAllSatisfiesTheTriggersOfTwoTables(t *testing.T) {
	forEachLevel(t, []backend{postgres}, func(h *harness) {
		other := newHarness(h.TB, postgres)
		h.protect(h.table, h.table)
		h.protect(other.table, other.table)
		writeBoth := func(tokens map[string]fence.Token, body string) error {
			return h.fence.GuardAll(h.ctx, tokens, func(tx *sql.Tx) error {
				if err := h.put("1", body)(tx); err != nil {
					return err
				}
				return other.put("1", body)(tx)
			})
		}
		tokens := map[string]fence.Token{h.table: 7, other.table: 3}
		h.check(writeBoth(tokens, "new tokens"))
		h.check(writeBoth(tokens, "equal tokens"))
		for scope, token := range tokens {
			err := writeBoth(map[string]fence.Token{scope: token}, "one token")
			if pgErr, ok := errors.AsType[*pgconn.PgError](err); !ok || pgErr.Code != "LK002" {
				h.Errorf("got error %v with only the token of %s, want LK002", err, scope)
			}
		}
		h.wantRow("1", "equal tokens")
		other.wantRow("1", "equal tokens")
	})
}

// A fakeLease is a lease of exports/daily with the given token.
type fakeLease fence.Token

func (l fakeLease) Scope() string      { return "exports/daily" }
func (l fakeLease) Token() fence.Token { return fence.Token(l) }

// writeWithPgx has the code of the guide. It reports whether the token was stale.
func writeWithPgx(ctx context.Context, conn *pgx.Conn, l fakeLease, day string) (bool, error) {
	err := pgx.BeginFunc(ctx, conn, func(tx pgx.Tx) error {
		if _, err := tx.Exec(ctx, "SELECT lkactor_fence($1, $2)", l.Scope(), l.Token()); err != nil {
			return err
		}
		_, err := tx.Exec(ctx, "UPDATE export SET total = 1042 WHERE day = $1", day)
		return err
	})
	pgErr, ok := errors.AsType[*pgconn.PgError](err)
	stale := ok && pgErr.Code == "LK001"
	return stale, err
}

func TestDocumentedPgxTransaction(t *testing.T) {
	h := newHarness(t, postgres)
	source, err := os.ReadFile("trigger_test.go")
	h.check(err)
	unindented := strings.ReplaceAll(string(source), "\n\t", "\n")
	if !strings.Contains(unindented, h.documentBlocks("err := pgx", 1)[0]) {
		t.Error("writeWithPgx differs from the guide")
	}

	h.exec(`TRUNCATE lkactor_fence; DROP TABLE IF EXISTS export;
		CREATE TABLE export (day date, total int); INSERT INTO export VALUES ('2026-03-01', 0), ('2026-03-02', 0)`)
	h.protect("export", "exports/daily")
	conn, err := pgx.Connect(h.ctx, h.dsn(h.location))
	h.check(err)
	defer conn.Close(h.ctx)
	_, err = writeWithPgx(h.ctx, conn, 1<<50, "2026-03-01")
	h.check(err)
	if stale, err := writeWithPgx(h.ctx, conn, 1, "2026-03-02"); !stale {
		t.Errorf("got error %v, want a stale token", err)
	}
	if got := h.query("SELECT sum(total) FROM export"); got != "1042" {
		t.Errorf("the sum is %s, want 1042", got)
	}
}

//go:build integration

package sqlstores

import (
	"os"
	"strings"
	"testing"

	"github.com/leasekeeper/lkactor/actors/fence"
	"github.com/leasekeeper/lkactor/actors/fence/sqlfence"
)

func TestV01Tables(t *testing.T) {
	const (
		scope = "exports/daily"
		drop  = "DROP TABLE lkactor_fence; DROP TABLE lkactor_value;"
	)
	forEach(t, mainBackends, func(h *harness) {
		run := func(script string) {
			for statement := range strings.SplitSeq(strings.TrimRight(script, ";\r\n"), ";") {
				h.exec(statement)
			}
		}
		name := h.name
		if name == mysql.name {
			name = mariadb.name // both have the same tables
		}
		script, err := os.ReadFile("testdata/v0.1/" + name + ".sql")
		h.check(err)
		run(drop + string(script))
		defer run(drop) // the other tests use the current schema

		store := sqlfence.NewStore(h.db, h.dialect)
		h.check(store.CreateSchema(h.ctx))
		h.wantError(h.fence.Guard(h.ctx, scope, 101, noop), fence.ErrStaleToken)
		if got, _, err := store.Read(h.ctx, scope, "total"); got != "1042" || err != nil {
			h.Errorf("Read = %q, %v; want 1042", got, err)
		}
		h.check(store.Write(h.ctx, scope, "total", "7", 103))
		h.wantError(store.Write(h.ctx, scope, "total", "8", 102), fence.ErrStaleToken)
	})
}

// Every version must honor the rows in testdata/ledger, and create the same columns.
func TestLedgerTableLayout(t *testing.T) {
	forEach(t, mainBackends, func(h *harness) {
		h = h.newDatabase()
		name, layout := h.name, `SELECT group_concat(concat_ws(' ', column_name, column_type, is_nullable, column_key)
			ORDER BY ordinal_position) FROM information_schema.columns
			WHERE table_schema = database() AND table_name = 'lkactor_ledger'`
		switch h.dialect {
		case sqlfence.MySQL:
			name = mariadb.name // both have the same table
		case sqlfence.PostgreSQL:
			layout = `SELECT string_agg(concat_ws(' ', column_name, data_type, is_nullable, collation_name), ','
				ORDER BY ordinal_position) FROM information_schema.columns WHERE table_name = 'lkactor_ledger'`
		case sqlfence.SQLite:
			layout = `SELECT group_concat(name || type || "notnull" || pk) FROM pragma_table_info('lkactor_ledger')`
		}
		h.ledger()
		created := h.query(layout)
		script, err := os.ReadFile("testdata/ledger/" + name + ".sql")
		h.check(err)
		h.exec("DROP TABLE lkactor_ledger")
		for statement := range strings.SplitSeq(strings.TrimRight(string(script), ";\r\n"), ";") {
			h.exec(statement)
		}
		if stored := h.query(layout); created != stored {
			h.Errorf("CreateSchema creates the columns %q, want %q", created, stored)
		}

		l := h.ledger()
		tokens := map[string]fence.Token{"exports/daily": 1, "pool#3": 1}
		for value, want := range map[string]error{
			"done": nil, "any-locks": nil, "other-locks": fence.ErrWrongScope, "unfinished": sqlfence.ErrTxEnded,
		} {
			_, err := l.Commit(h.ctx, "export", value, tokens, h.mustNotRun)
			h.wantError(err, want)
		}
		_, err = l.Commit(h.ctx, "export", "new", tokens, noop)
		h.check(err)
		got := h.query("SELECT locks FROM lkactor_ledger WHERE job = 'export' AND value = 'new' AND done_at IS NOT NULL")
		if want := `["exports/daily","pool"]`; got != want {
			h.Errorf("the new row has the locks %q, want %q", got, want)
		}
	})
}

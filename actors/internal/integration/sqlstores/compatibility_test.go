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

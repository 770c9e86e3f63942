//go:build integration

package sqlstores

import (
	"database/sql"
	"os/exec"
	"strings"
	"testing"

	"github.com/leasekeeper/lkactor/lockactor/fence"
	"github.com/leasekeeper/lkactor/lockactor/fence/sqlfence"
)

const pythonWriter = `
import sys, lkactor
driver, dsn, scope, token = sys.argv[1:]
db = __import__(driver).connect(dsn)
lkactor.create_fence_table(db)
with lkactor.fenced(db, (scope, int(token))):
    pass
`

func TestPythonAndGoFenceEachOther(t *testing.T) {
	const scope = `python/é\x00#1` // differs between text and bytes
	drivers := map[sqlfence.Dialect]string{sqlfence.PostgreSQL: "psycopg", sqlfence.SQLite: "sqlite3"}
	for _, d := range databases {
		if drivers[d.dialect] == "" {
			continue
		}
		t.Run(d.dialect.String(), func(t *testing.T) {
			dsn := d.where(t)
			python := func(token string) (string, error) {
				cmd := exec.CommandContext(t.Context(), "python3", "-c", pythonWriter,
					drivers[d.dialect], strings.TrimSuffix(dsn, sqlitePragmas), scope, token)
				cmd.Dir = "../../../actors/client/python"
				out, err := cmd.CombinedOutput()
				return string(out), err
			}
			if out, err := python("2"); err != nil {
				t.Fatalf("Python with token 2: %v\n%s", err, out)
			}
			f, work := sqlfence.New(open(t, d.driver, dsn), d.dialect), func(*sql.Tx) error { return nil }
			want(t, "Go with token 1", f.Guard(t.Context(), scope, 1, work), fence.ErrStale)
			want(t, "Go with token 3", f.Guard(t.Context(), scope, 3, work), nil)
			if out, err := python("2"); !strings.Contains(out, "the database has accepted 3") {
				t.Errorf("Python with a stale token: %v\n%s", err, out)
			}
		})
	}
}

//go:build integration

package sqlstores

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/leasekeeper/lkactor/actors/fence"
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
	forEach(t, []backend{postgres, sqlite}, func(h *harness) {
		driver := "sqlite3"
		dsn := h.location
		if h.server != nil {
			driver = "psycopg"
			dsn = h.dsn(h.location)
		}
		python := func(token string) (string, error) {
			cmd := exec.CommandContext(h.ctx, "python3", "-c", pythonWriter, driver, dsn, scope, token)
			cmd.Dir = "../../../client/python"
			out, err := cmd.CombinedOutput()
			return string(out), err
		}
		h.exec("DROP TABLE lkactor_fence") // so that Python creates it
		if out, err := python("2"); err != nil {
			h.Fatalf("Python with token 2: %v\n%s", err, out)
		}
		h.wantError(h.fence.Guard(h.ctx, scope, 1, noop), fence.ErrStaleToken)
		h.check(h.fence.Guard(h.ctx, scope, 3, noop))
		if out, err := python("2"); !strings.Contains(out, "stale token 2: the store has accepted token 3") {
			h.Errorf("Python with a stale token: %v\n%s", err, out)
		}
	})
}

//go:build integration

package sqlstores

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"strings"
	"testing"

	mysqldriver "github.com/go-sql-driver/mysql"

	"github.com/leasekeeper/lkactor/actors/fence"
	"github.com/leasekeeper/lkactor/actors/fence/sqlfence"
)

// Galera can end a transaction during a SELECT without an error. The fence's next statement then
// commits by itself, possibly after a successor has written.
func TestF1_SilentRollbackKeepsSuccessorsToken(t *testing.T) {
	const accepted, successor = 71, 75
	for name, token := range map[string]fence.Token{"equal token": accepted, "higher token": accepted + 1} {
		t.Run(name, func(t *testing.T) {
			forEach(t, mysqlBackends, func(h *harness) {
				h.check(h.guard(accepted, noop))
				db := sql.OpenDB(&rollbackConnector{
					dsn:           h.dsn(h.location),
					afterRollback: func() { h.check(h.guard(successor, h.put("1", "new"))) },
				})
				defer db.Close()

				err := sqlfence.New(db, h.dialect).Guard(h.ctx, h.table, token, h.put("1", "stale"))
				h.wantError(err, sqlfence.ErrTxEnded)
				h.wantToken(successor)
				h.wantRow("1", "new")
			})
		})
	}
}

func TestF1_SilentRollbackKeepsSuccessorsTokens(t *testing.T) {
	forEach(t, mysqlBackends, func(h *harness) {
		tokens := func(a, b fence.Token) map[string]fence.Token {
			return map[string]fence.Token{h.scope("a"): a, h.scope("b"): b}
		}
		h.check(h.fence.GuardAll(h.ctx, tokens(71, 71), noop))
		db := sql.OpenDB(&rollbackConnector{
			dsn:           h.dsn(h.location),
			afterRollback: func() { h.check(h.fence.GuardAll(h.ctx, tokens(75, 75), h.put("1", "new"))) },
		})
		defer db.Close()

		err := sqlfence.New(db, h.dialect).GuardAll(h.ctx, tokens(71, 72), h.put("1", "stale"))
		h.wantError(err, sqlfence.ErrTxEnded)
		h.wantTokens(tokens(75, 75))
		h.wantRow("1", "new")
	})
}

// A rollbackConnector opens MySQL connections that roll back their transaction, without telling the
// caller, just before they write to lkactor_fence.
type rollbackConnector struct {
	dsn           string
	afterRollback func() // runs before the write
}

func (c *rollbackConnector) Driver() driver.Driver { return mysqldriver.MySQLDriver{} }

func (c *rollbackConnector) Connect(context.Context) (driver.Conn, error) {
	conn, err := c.Driver().Open(c.dsn)
	if err != nil {
		return nil, err
	}
	return &rollbackConn{Conn: conn, afterRollback: c.afterRollback}, nil
}

type rollbackConn struct {
	driver.Conn
	afterRollback func()
}

func (c *rollbackConn) ExecContext(ctx context.Context, query string, args []driver.NamedValue) (driver.Result, error) {
	conn := c.Conn.(driver.ExecerContext)
	if strings.Contains(query, "lkactor_fence") {
		if _, err := conn.ExecContext(ctx, "ROLLBACK", nil); err != nil {
			return nil, err
		}
		c.afterRollback()
	}
	return conn.ExecContext(ctx, query, args)
}

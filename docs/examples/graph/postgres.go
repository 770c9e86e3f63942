package main

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/stdlib"
)

// limitIdleTime keeps a replica that freezes in a transaction from blocking the next leader. It
// applies to one transaction, because PgBouncer rejects the timeout as a startup parameter, and
// does not keep a session's settings. A timeout that is already set stays in force.
const limitIdleTime = `SELECT set_config('idle_in_transaction_session_timeout', '1min', true)
	WHERE current_setting('idle_in_transaction_session_timeout') = '0'`

// openPostgres returns a pool whose transactions begin with limitIdleTime, and a DSN for the
// election. Both also work through PgBouncer.
func openPostgres(url string) (db *sql.DB, dsn string, err error) {
	config, err := pgx.ParseConfig(url)
	if err != nil {
		return nil, "", fmt.Errorf("set DATABASE_URL to a URL such as postgres://USER@HOST/DATABASE: %w", err)
	}
	if !strings.Contains(url, "default_query_exec_mode") {
		config.DefaultQueryExecMode = pgx.QueryExecModeExec // PgBouncer may not keep prepared statements
	}
	return sql.OpenDB(connector{stdlib.GetConnector(*config)}), stdlib.RegisterConnConfig(config), nil
}

type connector struct{ driver.Connector }

func (c connector) Connect(ctx context.Context) (driver.Conn, error) {
	inner, err := c.Connector.Connect(ctx)
	if err != nil {
		return nil, err
	}
	return conn{inner.(*stdlib.Conn)}, nil
}

type conn struct{ *stdlib.Conn }

func (c conn) BeginTx(ctx context.Context, opts driver.TxOptions) (driver.Tx, error) {
	tx, err := c.Conn.BeginTx(ctx, opts)
	if err != nil {
		return nil, err
	}
	if _, err := c.ExecContext(ctx, limitIdleTime, nil); err != nil {
		return nil, errors.Join(err, tx.Rollback())
	}
	return tx, nil
}

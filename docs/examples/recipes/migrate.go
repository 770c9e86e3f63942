package recipes

import (
	"context"
	"database/sql"
	"fmt"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/fence/sqlfence"
)

// Migrate applies the steps that a PostgreSQL database has not applied yet, each in its own
// transaction. Steps are identified by lock and position, so later releases must keep the lock's
// name, and may only append to the list.
//
// Every replica calls Migrate at startup. If one fails or dies, the next resumes at that step. One
// that freezes inside a step blocks its successor; docs/guides/fencing.md says how to limit that.
// Components that share a schema each need their own lock. If two of them create the table
// migrations concurrently, one can fail before its first step, and must be started again.
//
// A step that changes search_path or the role must reset it, because the record is written
// afterwards. A step with its own COMMIT or ROLLBACK fails with sqlfence.ErrTxEnded, and the rest of
// it was not fenced: check how much was applied, and whether migrations has its record.
//
// For a step that cannot run in a transaction, such as CREATE INDEX CONCURRENTLY, put
// "lkactor run --lock NAME --" in front of a migration tool. That is not fenced, and a statement can
// outlive its run.
func Migrate(ctx context.Context, c *client.Client, lock string, db *sql.DB, steps []string) error {
	return c.WithLock(ctx, lock, func(ctx context.Context, lease *client.Lease) error {
		fence := sqlfence.New(db, sqlfence.PostgreSQL)
		if err := fence.CreateSchema(ctx); err != nil {
			return err
		}
		const create = `CREATE TABLE IF NOT EXISTS migrations (lock text, step int, PRIMARY KEY (lock, step))`
		if _, err := db.ExecContext(ctx, create); err != nil {
			return err
		}
		for i, step := range steps {
			err := fence.Guard(ctx, lease.Scope(), lease.Token(), func(tx *sql.Tx) error {
				const find = `SELECT EXISTS (SELECT FROM migrations WHERE lock = $1 AND step = $2)`
				var applied bool
				if err := tx.QueryRowContext(ctx, find, lock, i+1).Scan(&applied); err != nil || applied {
					return err
				}
				if _, err := tx.ExecContext(ctx, step); err != nil {
					return err
				}
				// The record comes last, because a step could COMMIT it and then fail.
				_, err := tx.ExecContext(ctx, `INSERT INTO migrations VALUES ($1, $2)`, lock, i+1)
				return err
			})
			if err != nil {
				return fmt.Errorf("migration step %d: %w", i+1, err)
			}
		}
		return nil
	})
}

package recipes

import (
	"context"
	"database/sql"
	"fmt"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/fence/sqlfence"
)

// Migrate applies the steps that a PostgreSQL database has not applied yet, each in its own
// transaction. Steps are identified by position, so later releases may only append to the list.
func Migrate(ctx context.Context, c *client.Client, lock string, db *sql.DB, steps []string) error {
	return c.WithLock(ctx, lock, func(ctx context.Context, lease *client.Lease) error {
		fence := sqlfence.New(db, sqlfence.PostgreSQL)
		if err := fence.CreateSchema(ctx); err != nil {
			return err
		}
		if _, err := db.ExecContext(ctx, `CREATE TABLE IF NOT EXISTS migrations (step int PRIMARY KEY)`); err != nil {
			return err
		}
		for i, step := range steps {
			err := fence.Guard(ctx, lease.Scope(), lease.Token(), func(tx *sql.Tx) error {
				result, err := tx.ExecContext(ctx, `INSERT INTO migrations VALUES ($1) ON CONFLICT DO NOTHING`, i+1)
				if err != nil {
					return err
				}
				if n, err := result.RowsAffected(); err != nil || n == 0 {
					return err // nil if the step has already been applied
				}
				_, err = tx.ExecContext(ctx, step)
				return err
			})
			if err != nil {
				return fmt.Errorf("migration step %d: %w", i+1, err)
			}
		}
		return nil
	})
}

package sqlfence_test

import (
	"context"
	"database/sql"
	"errors"
	"log"

	"github.com/leasekeeper/lkactor/actors/fence"
	"github.com/leasekeeper/lkactor/actors/fence/sqlfence"
)

// This example needs a PostgreSQL server and a driver such as github.com/jackc/pgx/v5/stdlib. The
// program in docs/examples/fenced provides both.
func ExampleFence_Guard() {
	ctx := context.Background()
	db, err := sql.Open("pgx", "postgres://localhost/shop")
	if err != nil {
		log.Fatal(err)
	}
	defer db.Close()

	f := sqlfence.New(db, sqlfence.PostgreSQL)
	if err := f.CreateSchema(ctx); err != nil {
		log.Fatal(err)
	}

	// A job passes the Scope and Token of its lease.
	err = f.Guard(ctx, "exports/daily", 7, func(tx *sql.Tx) error {
		_, err := tx.ExecContext(ctx, `UPDATE export SET total = $1 WHERE day = $2`, 1042, "2026-03-01")
		return err
	})
	if errors.Is(err, fence.ErrStaleToken) {
		log.Print("another job has taken over")
	} else if err != nil {
		log.Fatal(err)
	}
}

// This example moves money between two accounts, each of which has its own lock. It needs a
// PostgreSQL server and a driver.
func ExampleFence_GuardAll() {
	ctx := context.Background()
	db, err := sql.Open("pgx", "postgres://localhost/shop")
	if err != nil {
		log.Fatal(err)
	}
	defer db.Close()

	f := sqlfence.New(db, sqlfence.PostgreSQL)
	if err := f.CreateSchema(ctx); err != nil {
		log.Fatal(err)
	}

	// A job passes the Scope and Token of each lease that protects its writes.
	tokens := map[string]fence.Token{"accounts/1": 7, "accounts/2": 3}
	err = f.GuardAll(ctx, tokens, func(tx *sql.Tx) error {
		const add = `UPDATE account SET balance = balance + $1 WHERE id = $2`
		if _, err := tx.ExecContext(ctx, add, -10, 1); err != nil {
			return err
		}
		_, err := tx.ExecContext(ctx, add, 10, 2)
		return err
	})
	if stale, ok := errors.AsType[*fence.StaleTokenError](err); ok {
		log.Print("another job has taken over ", stale.Scope)
	} else if err != nil {
		log.Fatal(err)
	}
}

// This example appends one day's orders exactly once, however often it is run or killed. It needs a
// PostgreSQL server and a driver.
func ExampleLedger() {
	ctx := context.Background()
	db, err := sql.Open("pgx", "postgres://localhost/shop")
	if err != nil {
		log.Fatal(err)
	}
	defer db.Close()

	ledger := sqlfence.NewLedger(db, sqlfence.PostgreSQL)
	if err := ledger.CreateSchema(ctx); err != nil {
		log.Fatal(err)
	}

	// A job passes the Scope and Token of each lease that protects its writes.
	tokens := map[string]fence.Token{"warehouse/orders": 7}
	const day = "2026-03-01"
	ran, err := ledger.Commit(ctx, "load-orders", day, tokens, func(tx *sql.Tx) error {
		_, err := tx.ExecContext(ctx, `INSERT INTO order_history SELECT * FROM orders WHERE day = $1`, day)
		return err
	})
	if err != nil {
		log.Fatal(err) // running the program again is safe, even if the outcome is unknown
	}
	if !ran {
		log.Print(day, " was already loaded")
	}
}

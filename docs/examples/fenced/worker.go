package main

import (
	"bufio"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"os"
	"time"

	_ "github.com/jackc/pgx/v5/stdlib"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/fence"
	"github.com/leasekeeper/lkactor/actors/fence/sqlfence"
)

const (
	// lockName is the lock that protects the table, and the scope of its fence.
	lockName = "exports/daily"
	// sessionTTL is how long a frozen worker keeps the lock.
	sessionTTL = 3 * time.Second
	// parts is the number of rows that a worker writes.
	parts = 3
)

// work acquires the lock, waits for a line on stdin and writes. It reports its progress on stdout.
func work(ctx context.Context, s settings) error {
	db, err := sql.Open("pgx", s.dsn)
	if err != nil {
		return err
	}
	defer db.Close()

	c, err := client.Dial(ctx, client.Config{Endpoints: []string{s.locks}})
	if err != nil {
		return err
	}
	defer c.Close() // also closes the session, which releases the lock
	session, err := c.NewSession(ctx, s.name, client.SessionTTL(sessionTTL))
	if err != nil {
		return err
	}
	l, err := session.Acquire(ctx, lockName)
	if err != nil {
		return err
	}
	fmt.Println("holds", lockName, "with token", l.Token())

	if _, err := bufio.NewReader(os.Stdin).ReadString('\n'); err != nil {
		return err
	}

	// A real job would pass l.Context(). This worker ignores that context to simulate a job that
	// freezes just after checking it. Any job can freeze at that point.
	err = writeRows(ctx, db, s, l)
	if stale, ok := errors.AsType[*fence.StaleTokenError](err); ok {
		fmt.Printf("is rejected: token %d is older than token %d\n", stale.Token, stale.Accepted)
		return nil
	}
	if err != nil {
		return err
	}
	fmt.Println("has written", parts, "rows")
	return nil
}

// writeRows writes the worker's rows in one transaction, which is fenced unless -unfenced is set.
func writeRows(ctx context.Context, db *sql.DB, s settings, l *client.Lease) error {
	rows := func(tx *sql.Tx) error {
		for part := 1; part <= parts; part++ {
			_, err := tx.ExecContext(ctx, `INSERT INTO fenced_export (part, worker, token) VALUES ($1, $2, $3)
				ON CONFLICT (part) DO UPDATE SET worker = excluded.worker, token = excluded.token`,
				part, s.name, int64(l.Token()))
			if err != nil {
				return err
			}
		}
		return nil
	}
	if !s.unfenced {
		return sqlfence.New(db, sqlfence.PostgreSQL).Guard(ctx, l.Scope(), l.Token(), rows)
	}
	tx, err := db.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	if err := rows(tx); err != nil {
		return errors.Join(err, tx.Rollback())
	}
	return tx.Commit()
}

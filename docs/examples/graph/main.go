// Command graph runs a dependency graph whose tasks write to the database in DATABASE_URL.
package main

import (
	"context"
	"database/sql"
	"log"
	"os"

	"github.com/asynkron/protoactor-go/actor"
	_ "github.com/jackc/pgx/v5/stdlib"
	"golang.org/x/sync/errgroup"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/fence/sqlfence"
)

func main() {
	if err := schedule(context.Background(), os.Getenv("DATABASE_URL")); err != nil {
		log.Fatal(err)
	}
}

func schedule(ctx context.Context, databaseURL string) error {
	engine, err := actors.Start(actor.NewActorSystem(), actors.Config{})
	if err != nil {
		return err
	}
	defer func() { _ = engine.Stop(ctx) }()

	db, err := sql.Open("pgx", databaseURL)
	if err != nil {
		return err
	}
	defer db.Close()
	store := sqlfence.New(db, sqlfence.PostgreSQL)
	if err := store.CreateSchema(ctx); err != nil {
		return err
	}

	// build starts a task that replaces a table with the result of a query.
	build := func(table, query string, after ...*errgroup.Group) *errgroup.Group {
		work := func(ctx context.Context, l *client.Lease) error {
			log.Println("building", table, "with token", l.Token())
			return store.Guard(ctx, l.Scope(), l.Token(), func(tx *sql.Tx) error {
				_, err := tx.ExecContext(ctx, "DROP TABLE IF EXISTS "+table+"; CREATE TABLE "+table+" AS "+query)
				return err
			})
		}
		return start(ctx, engine.Client(), "tables/"+table, work, after...)
	}
	sales := build("demo_sales", "SELECT 1050 AS amount")
	refunds := build("demo_refunds", "SELECT 8 AS amount")
	report := build("demo_report", "SELECT s.amount - r.amount AS total FROM demo_sales s, demo_refunds r", sales, refunds)
	return report.Wait()
}

package graph_test

import (
	"context"
	"database/sql"
	"fmt"
	"log"
	"os/signal"
	"syscall"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/fence/sqlfence"
	"github.com/leasekeeper/lkactor/actors/graph"
	"github.com/leasekeeper/lkactor/actors/job"
)

func Example() {
	ctx := context.Background()
	engine, err := actors.Start(actor.NewActorSystem(), actors.Config{})
	if err != nil {
		log.Fatal(err)
	}
	defer func() { _ = engine.Stop(ctx) }()
	var db *sql.DB // from sql.Open
	ledger := sqlfence.NewLedger(db, sqlfence.PostgreSQL)
	if err := ledger.CreateSchema(ctx); err != nil {
		log.Fatal(err)
	}

	load := func(name, table, query string, after ...string) graph.Task {
		work := func(ctx context.Context, a graph.Attempt, tx *sql.Tx) error {
			_, err := tx.ExecContext(ctx, query, a.ID)
			return err
		}
		pool := []client.Claim{client.Lock("db/pool", client.Limit(4))}
		return graph.Task{Name: name, After: after, Locks: pool, Attempts: 3, Work: graph.Commit(ledger, table, work)}
	}
	results, err := graph.Run(ctx, engine.Client(), graph.Graph{Name: "warehouse", ID: "2026-12-30", Tasks: []graph.Task{
		load("shop-a", "tables/orders", "INSERT INTO orders SELECT * FROM shop_a WHERE day = $1"),
		load("shop-b", "tables/orders", "INSERT INTO orders SELECT * FROM shop_b WHERE day = $1"),
		load("report", "tables/report", "INSERT INTO report SELECT day, sum(amount) FROM orders WHERE day = $1 GROUP BY day",
			"shop-a", "shop-b"),
	}})
	for _, r := range results {
		fmt.Println(r) // such as "report: blocked by shop-b"
	}
	if err != nil {
		log.Fatal(err) // run it again to resume
	}
}

// An actor must not block, so it executes a single run as a job. Stopping the job interrupts the
// run, and a restart by its supervisor resumes it.
func ExampleRun_actor() {
	var system *actor.ActorSystem
	var engine *actors.Engine
	var night graph.Graph

	var results []graph.Result // read them after Done
	system.Root.Spawn(actor.PropsFromFunc(func(ctx actor.Context) {
		switch msg := ctx.Message().(type) {
		case *actor.Started:
			run := func(ctx context.Context, _ *client.Group) (err error) {
				results, err = graph.Run(ctx, engine.Client(), night)
				return err
			}
			ctx.Spawn(job.Props(engine.Client(), job.Task{Name: night.Name, Func: run}))
		case *job.Done:
			fmt.Println(results, msg.Err)
		}
	}))
}

// A service calls Serve outside its actors, so the runs continue if an actor restarts.
func ExampleRuns_Serve() {
	var system *actor.ActorSystem
	var host *actor.PID // your actor, which receives a graph.Ended for each run
	var election sqlfence.Election
	var runs *graph.Runs
	var night graph.Graph

	drain, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	err := actors.Lead(drain, system, actors.Config{}, election, func(serving context.Context, c *client.Client) error {
		// Without WithoutCancel, SIGTERM would cancel the running tasks instead of draining them.
		return runs.Serve(context.WithoutCancel(serving), c, graph.Service{
			Build:       func(context.Context, string) (graph.Graph, error) { return night, nil },
			OnEnd:       func(e graph.Ended) { system.Root.Send(host, e) },
			WaitContext: serving,
		})
	})
	if err != nil && drain.Err() == nil { // after SIGTERM, a standby's error is no failure
		log.Fatal(err)
	}
}

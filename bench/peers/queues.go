//go:build linux

package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/asynkron/protoactor-go/actor"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	_ "github.com/jackc/pgx/v5/stdlib"
	"github.com/riverqueue/river"
	"github.com/riverqueue/river/riverdriver/riverpgxv5"
	"github.com/riverqueue/river/rivermigrate"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/fence/sqlfence"
	"github.com/leasekeeper/lkactor/actors/graph"
)

// This file has river and a service of graphs. Each piece of work inserts one row, in the
// transaction that records it as done.

const (
	queueWorkers     = 16
	queueConnections = queueWorkers + 4
	insertOutput     = "INSERT INTO output VALUES ($1)"
)

type insertArgs struct{}

func (insertArgs) Kind() string { return "insert" }

type riverQueue struct {
	river.WorkerDefaults[insertArgs]
	pool   *pgxpool.Pool
	client *river.Client[pgx.Tx]
	ended  chan error
}

func startRiver(ctx context.Context, dsn string) (*riverQueue, error) {
	pool, err := pgxpool.New(ctx, fmt.Sprint(dsn, "&pool_max_conns=", queueConnections))
	if err != nil {
		return nil, err
	}
	q, quiet := &riverQueue{pool: pool, ended: make(chan error, riverItems)}, slog.New(slog.DiscardHandler)
	migrator, err := rivermigrate.New(riverpgxv5.New(pool), &rivermigrate.Config{Logger: quiet})
	if err != nil {
		return nil, err
	}
	_, migrateErr := migrator.Migrate(ctx, rivermigrate.DirectionUp, nil)
	_, createErr := pool.Exec(ctx, "CREATE TABLE output (id text)")
	workers := river.NewWorkers()
	river.AddWorker(workers, q)
	q.client, err = river.NewClient(riverpgxv5.New(pool), &river.Config{
		Queues: map[string]river.QueueConfig{river.QueueDefault: {MaxWorkers: queueWorkers}},
		// The default of 100 ms would limit both the throughput and the latency.
		FetchCooldown: time.Millisecond,
		Workers:       workers,
		Logger:        quiet,
	})
	if err := errors.Join(migrateErr, createErr, err); err != nil {
		return nil, err
	}
	return q, q.client.Start(ctx)
}

func (q *riverQueue) Work(ctx context.Context, job *river.Job[insertArgs]) error {
	err := pgx.BeginFunc(ctx, q.pool, func(tx pgx.Tx) error {
		if _, err := tx.Exec(ctx, insertOutput, fmt.Sprint(job.ID)); err != nil {
			return err
		}
		_, err := river.JobCompleteTx[*riverpgxv5.Driver](ctx, tx, job)
		return err
	})
	q.ended <- err
	return err
}

func (q *riverQueue) perform(ctx context.Context, jobs int) error {
	if _, err := q.client.InsertMany(ctx, slices.Repeat([]river.InsertManyParams{{Args: insertArgs{}}}, jobs)); err != nil {
		return err
	}
	return awaitAll(ctx, q.ended, jobs)
}

func (q *riverQueue) close() {
	_ = q.client.Stop(context.Background()) // the results are complete
	q.pool.Close()
}

// A graphQueue serves one graph for each shape.
type graphQueue struct {
	db          *sql.DB
	engine      *actors.Engine
	runs        map[shape]*graph.Runs
	ledger      sqlfence.Ledger
	ended       chan error
	submitted   int
	committedAt atomic.Pointer[time.Time] // of the last task

	stop    context.CancelFunc
	serving sync.WaitGroup
}

// A shape is the number of tasks on each side of a join.
type shape struct{ before, after int }

func startGraphs(ctx context.Context, dsn string, shapes ...shape) (*graphQueue, error) {
	db, err := sql.Open("pgx", dsn)
	if err != nil {
		return nil, err
	}
	db.SetMaxOpenConns(queueConnections)
	db.SetMaxIdleConns(queueConnections)
	ledger := sqlfence.NewLedger(db, sqlfence.PostgreSQL)
	quiet := func(*actor.ActorSystem) *slog.Logger { return slog.New(slog.DiscardHandler) }
	engine, err := actors.Start(actor.NewActorSystem(actor.WithLoggerFactory(quiet)), actors.Config{})
	if err := errors.Join(err, ledger.CreateSchema(ctx)); err != nil {
		return nil, err
	}
	drain, stop := context.WithCancel(ctx)
	q := &graphQueue{db: db, ledger: ledger, engine: engine, runs: map[shape]*graph.Runs{}, ended: make(chan error, 2*riverItems), stop: stop}
	for i, s := range shapes {
		runs := graph.RunsOf(ledger, fmt.Sprint("graph-", i))
		q.runs[s] = runs
		service := graph.Service{
			Build:   func(_ context.Context, id string) (graph.Graph, error) { return q.build(s, id), nil },
			OnEnd:   func(e graph.Ended) { q.ended <- e.Err },
			Overlap: queueWorkers, WaitContext: drain,
		}
		q.serving.Go(func() { q.ended <- runs.Serve(ctx, engine.Client(), service) })
	}
	return q, nil
}

// build gives each task a lock of its own.
func (q *graphQueue) build(s shape, id string) graph.Graph {
	insert := func(ctx context.Context, a graph.Attempt, tx *sql.Tx) error {
		context.AfterFunc(ctx, func() { q.committedAt.Store(new(time.Now())) }) // ctx ends with the transaction
		_, err := tx.ExecContext(ctx, insertOutput, a.ID)
		return err
	}
	g, join := graph.Graph{Parallel: queueWorkers}, graph.Task{Name: "join"}
	for i := range s.before + s.after {
		t := graph.Task{Name: fmt.Sprint(i), Work: graph.Commit(q.ledger, fmt.Sprint(id, "/", i), insert)}
		if i < s.before {
			join.After = append(join.After, t.Name)
		} else {
			t.After = []string{join.Name}
		}
		g.Tasks = append(g.Tasks, t)
	}
	if s.after > 0 {
		g.Tasks = append(g.Tasks, join)
	}
	return g
}

func (q *graphQueue) perform(ctx context.Context, runs int, s shape) error {
	return q.submit(ctx, q.runs[s], runs)
}

// performFromElsewhere cannot wake the service, like another process.
func (q *graphQueue) performFromElsewhere(ctx context.Context, s shape) error {
	return q.submit(ctx, graph.RunsOf(q.ledger, q.runs[s].Name()), 1)
}

func (q *graphQueue) submit(ctx context.Context, to *graph.Runs, runs int) error {
	var ids []string
	for range runs {
		q.submitted++
		ids = append(ids, fmt.Sprint(q.submitted))
	}
	if err := to.Submit(ctx, ids...); err != nil {
		return err
	}
	return awaitAll(ctx, q.ended, runs)
}

func (q *graphQueue) close() {
	q.stop()
	q.serving.Wait()
	_ = errors.Join(q.engine.Stop(context.Background()), q.db.Close()) // the results are complete
}

func awaitAll(ctx context.Context, ended <-chan error, n int) error {
	for range n {
		select {
		case err := <-ended:
			if err != nil {
				return err
			}
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

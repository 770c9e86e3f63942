package main

import (
	"context"
	"database/sql"
	"errors"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/fence/sqlfence"
	"github.com/leasekeeper/lkactor/actors/graph"
	"github.com/leasekeeper/lkactor/actors/locktest"
)

// This file tests the guide's advice on corrections, with SQLite and a fake clock.

type buildFunc = func(context.Context, string) (graph.Graph, error)

// A site is a database that outlives the releases of the service.
type site struct {
	*testing.T
	env    *locktest.Env
	db     *sql.DB
	ledger sqlfence.Ledger
	runs   *graph.Runs
}

func withSite(t *testing.T, test func(*site)) {
	locktest.Run(t, func(t *testing.T, env *locktest.Env) {
		s := &site{T: t, env: env}
		var err error
		s.db, err = sql.Open("sqlite", filepath.Join(t.TempDir(), "db")+"?_pragma=busy_timeout(60000)&_pragma=journal_mode(WAL)")
		s.check(err)
		defer s.db.Close()
		s.ledger = sqlfence.NewLedger(s.db, sqlfence.SQLite)
		s.runs = graph.RunsOf(s.ledger, "warehouse")
		s.check(s.ledger.CreateSchema(t.Context()))
		_, err = s.db.Exec(schema + "; CREATE TABLE balances (day text, amount int)")
		s.check(err)
		test(s)
	})
}

func (s *site) check(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

// release submits days, and serves them for a minute. It then stops without a drain.
func (s *site) release(build buildFunc, days ...string) {
	s.check(s.runs.Submit(s.Context(), days...))
	ctx, stop := context.WithCancel(s.Context())
	defer synctest.Wait()
	defer stop()
	go func() {
		_ = s.runs.Serve(ctx, s.env.Client, graph.Service{Build: build, Logger: slog.New(slog.DiscardHandler)})
	}()
	synctest.Sleep(time.Minute)
}

func (s *site) want(query, want string) {
	s.Helper()
	var got string
	s.check(s.db.QueryRow(query).Scan(&got))
	if got != want {
		s.Errorf("%s gives %q, want %q", query, got, want)
	}
}

func withBalance(ledger sqlfence.Ledger) graph.Graph {
	const addUp = "INSERT INTO balances SELECT $1, sum(total) FROM demo_report WHERE day <= $1"
	balance := graph.Task{
		Name: "balance", After: []string{"report"}, Cumulative: true, Timeout: 10 * time.Minute,
		Work: graph.Commit(ledger, "tables/balances", statement(addUp)),
		Undo: graph.Undo(statement("DELETE FROM balances WHERE day = $1")),
	}
	return graph.Graph{Tasks: append(warehouse(ledger).Tasks, balance)}
}

func TestRunningTotalFollowsAGapThatIsFilled(t *testing.T) {
	withSite(t, func(s *site) {
		const balances = "SELECT group_concat(amount ORDER BY day) FROM balances"
		build := func(context.Context, string) (graph.Graph, error) { return withBalance(s.ledger), nil }
		s.release(build, "2027-01-01", "2027-01-03")
		s.want(balances, "1042,2084")
		s.check(s.runs.Backfill(s.Context(), "2027-01-02"))
		s.release(build)
		s.want(balances, "1042,2084,3126")
	})
}

func TestBuildThatChecksTheSourceKeepsTheOutput(t *testing.T) {
	withSite(t, func(s *site) {
		runs, ledger := s.runs, s.ledger
		checkSource := func(context.Context, string) error { return errors.New("the source no longer has that day") }
		build := func(ctx context.Context, day string) (graph.Graph, error) {
			info, err := runs.Status(ctx, day)
			if err == nil && len(info.Redo) > 0 {
				err = checkSource(ctx, day)
			}
			return warehouse(ledger), err
		}
		s.release(build, "1")
		s.check(runs.Redo(s.Context(), "1", "refunds"))
		s.release(build)
		s.want("SELECT state || count(*) FROM lkactor_runs, demo_report WHERE graph = 'warehouse'", "failed1")
		s.check(runs.Withdraw(s.Context(), "1"))
		s.want("SELECT state FROM lkactor_runs WHERE graph = 'warehouse'", "done")
	})
}

func TestBuildThatAsksStatusSurvivesALateDeploy(t *testing.T) {
	withSite(t, func(s *site) {
		runs := s.runs
		load := func(name string, shops ...string) graph.Task {
			list := "'" + strings.Join(shops, "', '") + "'"
			insert := "INSERT INTO demo_orders SELECT $1, value, 1 FROM json_each(json_array(" + list + "))"
			return graph.Task{
				Name: name, Work: graph.Commit(s.ledger, name, statement(insert)),
				Undo: graph.Undo(statement("DELETE FROM demo_orders WHERE day = $1 AND shop IN (" + list + ")")),
			}
		}
		hangs := graph.Task{Name: "mail", Work: graph.Repeat(func(ctx context.Context, a graph.Attempt) error {
			<-ctx.Done()
			return ctx.Err()
		})}
		oldGraph := graph.Graph{Tasks: []graph.Task{load("orders", "e", "w")}}
		newGraph := graph.Graph{Tasks: []graph.Task{load("east", "e"), load("west", "w")}}
		always := func(tasks ...graph.Task) buildFunc {
			return func(context.Context, string) (graph.Graph, error) { return graph.Graph{Tasks: tasks}, nil }
		}
		build := func(ctx context.Context, day string) (graph.Graph, error) {
			info, err := runs.Status(ctx, day)
			if slices.ContainsFunc(info.Tasks, func(t graph.TaskInfo) bool { return t.Name == "orders" }) {
				return oldGraph, err
			}
			return newGraph, err
		}
		const rows = "SELECT group_concat(day || shop, ' ' ORDER BY day, shop) FROM demo_orders"

		// The old release is stopped in the middle of a day that the new release should have had.
		s.release(always(oldGraph.Tasks[0], hangs), "1")
		s.release(build, "2")
		s.check(runs.Redo(s.Context(), "1", ""))
		s.release(build)
		s.want(rows, "1e 1w 2e 2w")

		// After a rollback, the refusal must not ask for the graph that is already running.
		s.check(runs.Redo(s.Context(), "2", ""))
		s.release(always(oldGraph.Tasks...))
		info, err := runs.Status(s.Context(), "2")
		if err != nil || !strings.Contains(info.Reason, "use the graph that last executed this run") || info.Tasks[0].Name != "east" {
			s.Errorf("got %+v, %v", info, err)
		}
		s.check(runs.Resume(s.Context(), "2"))
		s.release(build)
		s.want(rows, "1e 1w 2e 2w")
		s.want("SELECT group_concat(state) FROM lkactor_runs", "done,done")
	})
}

func TestRedoReplacesTheOutputInASecondDatabase(t *testing.T) {
	withSite(t, func(s *site) {
		db, err := sql.Open("sqlite", filepath.Join(s.TempDir(), "second"))
		s.check(err)
		defer db.Close()
		ledger, second := s.ledger, sqlfence.NewLedger(db, sqlfence.SQLite)
		s.check(second.CreateSchema(s.Context()))
		_, err = db.Exec("CREATE TABLE archive (day text, version text)")
		s.check(err)
		deleteDay := statement("DELETE FROM archive WHERE day = $1")
		insertDay := statement("INSERT INTO archive VALUES ($1, 'old')")

		archive := func(ctx context.Context, a graph.Attempt) error {
			const job = "warehouse/archive" // GRAPH/TASK
			lease := a.Lease("tables/archive")
			tokens := map[string]client.Token{lease.Scope(): lease.Token()}
			err := second.Undo(ctx, job, a.ID, tokens, func(tx *sql.Tx) error { return deleteDay(ctx, a, tx) })
			if err != nil {
				return err
			}
			_, err = second.Commit(ctx, job, a.ID, tokens, func(tx *sql.Tx) error { return insertDay(ctx, a, tx) })
			return err
		}
		task := graph.Task{Name: "archive", Work: graph.Checkpoint(ledger, "tables/archive", archive), Timeout: time.Minute}

		build := func(context.Context, string) (graph.Graph, error) {
			return graph.Graph{Tasks: []graph.Task{task}}, nil
		}
		other := &site{T: s.T, db: db}
		s.release(build, "1")
		other.want("SELECT group_concat(version) FROM archive", "old")
		insertDay = statement("INSERT INTO archive VALUES ($1, 'new')")
		s.check(s.runs.Redo(s.Context(), "1", ""))
		s.release(build)
		other.want("SELECT group_concat(version) FROM archive", "new")
	})
}

package main

import (
	"context"
	"database/sql"
	"errors"
	"path/filepath"
	"testing"
	"time"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/fence/sqlfence"
	"github.com/leasekeeper/lkactor/actors/graph"
	"github.com/leasekeeper/lkactor/actors/testutil/systemtest"
)

func TestEachTenantHasARunOfItsOwn(t *testing.T) {
	db, err := sql.Open("sqlite", filepath.Join(t.TempDir(), "db")+"?_pragma=busy_timeout(60000)&_pragma=journal_mode(WAL)")
	engine, engineErr := actors.Start(systemtest.New(t), actors.Config{})
	ledger := sqlfence.NewLedger(db, sqlfence.SQLite)
	if err := errors.Join(err, engineErr, ledger.CreateSchema(t.Context())); err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	defer engine.Stop(context.Background())

	invoices := graph.RunsOf(ledger, "invoices")
	submit := func(ctx context.Context, a graph.Attempt, tx *sql.Tx) error {
		return invoices.SubmitIn(ctx, tx, a.ID+":acme", a.ID+":globex")
	}
	keep := func(context.Context, graph.Attempt, *sql.Tx) error { return nil } // redo each tenant's run yourself
	task := graph.Task{
		Name: "tenants", Timeout: time.Minute,
		Work: graph.Commit(ledger, "tenants", submit), Undo: graph.Undo(keep),
	}

	if _, err := graph.Run(t.Context(), engine.Client(), graph.Graph{Name: "nights", ID: "mon", Tasks: []graph.Task{task}}); err != nil {
		t.Fatal(err)
	}
	send := graph.Commit(ledger, "invoices", func(_ context.Context, a graph.Attempt, _ *sql.Tx) error {
		if a.ID == "mon:acme" {
			return errors.New("no address")
		}
		return nil
	})
	drain, stop := context.WithCancel(t.Context())
	defer stop()
	ends := map[string]graph.State{}
	err = invoices.Serve(t.Context(), engine.Client(), graph.Service{
		Build: func(context.Context, string) (graph.Graph, error) {
			return graph.Graph{Tasks: []graph.Task{{Name: "send", Work: send}}}, nil
		},
		OnEnd: func(e graph.Ended) {
			if ends[e.ID] = e.State; len(ends) == 2 {
				stop()
			}
		},
		Overlap: 2, WaitContext: drain,
	})
	if err != nil || ends["mon:acme"] != graph.RunFailed || ends["mon:globex"] != graph.RunDone {
		t.Errorf("got %v and %v", ends, err)
	}
}

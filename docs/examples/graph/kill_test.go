//go:build integration

package main

import (
	"context"
	"database/sql"
	"log"
	"math/rand/v2"
	"net"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/admin"
	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/durable"
	"github.com/leasekeeper/lkactor/actors/fence/sqlfence"
	"github.com/leasekeeper/lkactor/actors/graph"
	"github.com/leasekeeper/lkactor/actors/server"
	"github.com/leasekeeper/lkactor/actors/testutil/sqltest"
)

const (
	engineVariable = "GRAPH_TEST_ENGINE"
	kills          = 12
)

// serveOn runs the scheduler without an election: on an engine in memory, with the journal
// "journal DIR", or at "server ADDRESS".
func serveOn(engine string) {
	drain, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	system := actor.NewActorSystem()
	var c *client.Client
	switch kind, place, _ := strings.Cut(engine, " "); kind {
	case "server":
		c = must(client.Dial(drain, client.Config{Endpoints: []string{place}}))
	case "journal":
		c = must(actors.Start(system, actors.Config{Journal: must(durable.Open(place, durable.Config{}))})).Client()
	default:
		c = must(actors.Start(system, actors.Config{})).Client()
	}
	// This spares the test the wait for the sessions of the killed process to expire.
	for session, err := range admin.New(c).Sessions(drain, "") {
		_, _ = admin.New(c).RevokeSession(drain, must(session, err).Info.Id, true)
	}
	ledger := sqlfence.NewLedger(must(sql.Open("pgx", os.Getenv("DATABASE_URL"))), sqlfence.PostgreSQL)
	if err := schedule(drain, system, c, graph.RunsOf(ledger, "warehouse"), ledger); err != nil {
		log.Print(err) // the days then stay incomplete
	}
}

func TestKillsLeaveNoDuplicateAndNoGap(t *testing.T) {
	postgres := must(sqltest.Postgres())
	defer postgres.Stop()
	url := sqltest.PostgresDSN(postgres.Addr)
	db := must(sql.Open("pgx", url))
	defer db.Close()

	engine := must(actors.Start(actor.NewActorSystem(), actors.Config{}))
	defer engine.Stop(context.Background())
	listener := must(net.Listen("tcp", "127.0.0.1:0"))
	srv := server.New(engine, server.Config{})
	go srv.Serve(listener)
	defer srv.Shutdown(context.Background())

	for _, engine := range []string{"memory", "journal " + t.TempDir(), "server " + listener.Addr().String()} {
		t.Run(strings.Fields(engine)[0], func(t *testing.T) {
			must(db.Exec("DROP TABLE IF EXISTS demo_orders, demo_refunds, demo_report, lkactor_fence, lkactor_ledger, lkactor_runs"))
			must(db.Exec(schema))
			ledger := sqlfence.NewLedger(db, sqlfence.PostgreSQL)
			if err := ledger.CreateSchema(t.Context()); err != nil {
				t.Fatal(err)
			}
			d := deployment{t, "", url, engine, time.Now().In(zone).AddDate(0, 0, -days)}
			isDone := func() bool {
				info, _ := graph.RunsOf(ledger, "warehouse").Status(t.Context(), d.day(days-1))
				return info.State == graph.RunDone
			}
			for i := 0; i < kills && !isDone(); i++ {
				cmd, _, await := d.start()
				await(" done ")
				time.Sleep(rand.N(15 * time.Millisecond))
				_ = cmd.Process.Kill()
				_ = cmd.Wait()
			}
			if !isDone() {
				cmd, _, await := d.start()
				await(d.day(days-1) + " done ")
				d.drain(cmd)
			}
			d.wantWholeDays(db)
		})
	}
}

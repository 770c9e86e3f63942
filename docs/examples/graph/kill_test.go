//go:build integration

package main

import (
	"bufio"
	"context"
	"database/sql"
	"log"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/admin"
	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/durable"
	"github.com/leasekeeper/lkactor/actors/server"
	"github.com/leasekeeper/lkactor/actors/testutil/envtest"
	"github.com/leasekeeper/lkactor/actors/testutil/sqltest"
)

const (
	engineVariable = "GRAPH_TEST_ENGINE" // makes the test binary the scheduler
	todayVariable  = "GRAPH_TEST_TODAY"  // the day on which the test began, in Berlin
	backfillDays   = 100
	kills          = 12
)

func TestMain(m *testing.M) {
	switch engine := os.Getenv(engineVariable); engine {
	case "":
		envtest.Clear()
		os.Setenv(todayVariable, time.Now().In(must(time.LoadLocation("Europe/Berlin"))).Format(time.DateOnly))
		m.Run()
	case "main":
		firstDay = daysAgo(3)
		main()
	default:
		firstDay = daysAgo(backfillDays)
		backfill(engine)
	}
}

func daysAgo(n int) time.Time {
	return must(time.Parse(time.DateOnly, os.Getenv(todayVariable))).AddDate(0, 0, -n)
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

// backfill is like main, on an engine in memory, with the journal "journal DIR", or at "server ADDRESS".
func backfill(engine string) {
	system := actor.NewActorSystem()
	var c *client.Client
	switch kind, place, _ := strings.Cut(engine, " "); kind {
	case "server":
		c = must(client.Dial(context.Background(), client.Config{Endpoints: []string{place}}))
	case "journal":
		c = must(actors.Start(system, actors.Config{Journal: must(durable.Open(place, durable.Config{}))})).Client()
	default:
		c = must(actors.Start(system, actors.Config{})).Client()
	}
	// This spares the test the wait for the sessions of the killed process to expire.
	for session, err := range admin.New(c).Sessions(context.Background(), "") {
		_, _ = admin.New(c).RevokeSession(context.Background(), must(session, err).Info.Id, true)
	}
	if err := run(system, c); err != nil {
		log.Fatal(err)
	}
}

// runScheduler sends signal, unless it is 0, at a random moment after the first day that the
// scheduler has loaded.
func runScheduler(t *testing.T, dir, url, engine string, signal syscall.Signal) error {
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, must(os.Executable()))
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), engineVariable+"="+engine, "DATABASE_URL="+url)
	cmd.Stderr = t.Output()
	lines := bufio.NewScanner(must(cmd.StdoutPipe()))
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	for lines.Scan() {
		if signal != 0 && strings.Contains(lines.Text(), "succeeded") {
			time.Sleep(rand.N(15 * time.Millisecond))
			_ = cmd.Process.Signal(signal)
			signal = 0
		}
	}
	return cmd.Wait()
}

// wantWholeDays allows for one more day, because the test can run across midnight.
func wantWholeDays(t *testing.T, db *sql.DB, want int) {
	t.Helper()
	var days, orders, refunds, reports, right int
	err := db.QueryRow(`SELECT (SELECT count(DISTINCT day) FROM demo_orders), (SELECT count(*) FROM demo_orders),
		(SELECT count(*) FROM demo_refunds), (SELECT count(*) FROM demo_report),
		(SELECT count(DISTINCT day) FROM demo_report WHERE total = 1042)`).Scan(&days, &orders, &refunds, &reports, &right)
	if err != nil || days < want || days > want+1 || orders != 2*days || refunds != days || reports != days || right != days {
		t.Errorf("%d days have %d orders, %d refunds and %d reports, of which %d are right; error %v",
			days, orders, refunds, reports, right, err)
	}
}

func TestProgramNeedsNoDatabaseServer(t *testing.T) {
	dir := t.TempDir()
	for range 2 {
		if err := runScheduler(t, dir, "", "main", 0); err != nil {
			t.Fatal(err)
		}
	}
	db := must(sql.Open("sqlite", filepath.Join(dir, "warehouse.db")))
	defer db.Close()
	wantWholeDays(t, db, 3)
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
			must(db.Exec("DROP TABLE IF EXISTS demo_orders, demo_refunds, demo_report, lkactor_fence, lkactor_ledger"))
			if err := runScheduler(t, "", url, engine, syscall.SIGTERM); err == nil || err.Error() != "exit status 1" {
				t.Errorf("a drained scheduler ended with %v", err)
			}
			for range kills {
				_ = runScheduler(t, "", url, engine, syscall.SIGKILL) // a slow test may let it finish
			}
			if err := runScheduler(t, "", url, engine, 0); err != nil {
				t.Fatal(err)
			}
			wantWholeDays(t, db, backfillDays)
		})
	}
}

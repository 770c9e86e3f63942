//go:build integration

package main

import (
	"bufio"
	"context"
	"database/sql"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/leasekeeper/lkactor/actors/testutil/envtest"
	"github.com/leasekeeper/lkactor/actors/testutil/sqltest"
)

const (
	firstDayVariable = "GRAPH_TEST_FIRST_DAY" // makes the test binary the service
	days             = 60
)

func TestMain(m *testing.M) {
	if first := os.Getenv(firstDayVariable); first != "" {
		firstDay = must(time.Parse(time.DateOnly, first))
		if engine := os.Getenv(engineVariable); engine != "" {
			serveOn(engine)
		} else {
			main()
		}
		return
	}
	envtest.Clear()
	m.Run()
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

// A deployment starts the program's processes.
type deployment struct {
	*testing.T
	dir, url string
	engine   string // for serveOn, or empty for the program itself
	first    time.Time
}

func (d deployment) day(n int) string { return d.first.AddDate(0, 0, n).Format(time.DateOnly) }

func (d deployment) command(args ...string) *exec.Cmd {
	ctx, cancel := context.WithTimeout(d.Context(), 2*time.Minute)
	d.Cleanup(cancel)
	cmd := exec.CommandContext(ctx, must(os.Executable()), args...)
	cmd.Dir = d.dir
	cmd.Env = append(os.Environ(), firstDayVariable+"="+d.day(0), "DATABASE_URL="+d.url, engineVariable+"="+d.engine)
	return cmd
}

// start starts a replica. await reads its log up to a text.
func (d deployment) start() (cmd *exec.Cmd, page string, await func(text string)) {
	free := must(net.Listen("tcp", "127.0.0.1:0"))
	free.Close()
	cmd = d.command("-listen", free.Addr().String())
	lines := bufio.NewScanner(must(cmd.StderrPipe()))
	if err := cmd.Start(); err != nil {
		d.Fatal(err)
	}
	return cmd, "http://" + free.Addr().String(), func(text string) {
		for !strings.Contains(lines.Text(), text) {
			if !lines.Scan() {
				d.Fatalf("the replica has ended without logging %q", text)
			}
			d.Log(lines.Text())
		}
	}
}

func (d deployment) drain(cmd *exec.Cmd) {
	_ = cmd.Process.Signal(syscall.SIGTERM)
	if err := cmd.Wait(); err != nil {
		d.Errorf("a drained replica has ended with %v", err)
	}
}

// play kills the service and updates it while it catches up, and then corrects a day.
func play(t *testing.T, db *sql.DB, dir, url string) {
	d := deployment{t, dir, url, "", time.Now().In(zone).AddDate(0, 0, -days)}
	cmd, _, await := d.start()
	await(" done ")
	_ = cmd.Process.Kill()
	_ = cmd.Wait()
	cmd, _, await = d.start()
	await(" done ")
	d.drain(cmd)
	if out, err := d.command("-check").CombinedOutput(); err == nil && !d.isComplete(db) {
		t.Errorf("the check has passed without yesterday: %s", out)
	}

	cmd, page, await := d.start()
	must(db.Exec("UPDATE demo_refunds SET amount = 0 WHERE day = $1", d.day(0)))
	must(db.Exec("UPDATE demo_report SET total = 0 WHERE day = $1", d.day(0)))
	if out, err := d.command("-redo", d.day(0), "-from", "refunds").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	await(d.day(0) + " done [orders: already done refunds: succeeded report: succeeded")
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(50 * time.Millisecond) {
		resp := must(http.Get(page + "?run=" + d.day(days-1)))
		body := string(must(io.ReadAll(resp.Body)))
		resp.Body.Close()
		if strings.Contains(body, " 5 done") {
			break
		}
		if time.Now().After(deadline) {
			t.Fatalf("the last day is not done:\n%s", body)
		}
	}
	d.drain(cmd)
	d.wantWholeDays(db)
	if out, err := d.command("-check").CombinedOutput(); err != nil && time.Now().In(zone).Format(time.DateOnly) == d.day(days) {
		t.Errorf("%v: %s", err, out)
	}
}

func (d deployment) isComplete(db *sql.DB) bool {
	return db.QueryRow("SELECT 1 FROM demo_report WHERE day = $1", d.day(days-1)).Scan(new(int)) == nil
}

func (d deployment) wantWholeDays(db *sql.DB) {
	d.Helper()
	var orders, refunds, reports, right int
	err := db.QueryRow(`SELECT (SELECT count(*) FROM demo_orders WHERE day < $1), (SELECT count(*) FROM demo_refunds WHERE day < $1),
		count(*), count(DISTINCT CASE total WHEN 1042 THEN day END) FROM demo_report WHERE day < $1`, d.day(days)).
		Scan(&orders, &refunds, &reports, &right)
	if err != nil || orders != 2*days || refunds != days || reports != days || right != days {
		d.Errorf("%d days have %d orders, %d refunds and %d reports, of which %d are right; error %v",
			days, orders, refunds, reports, right, err)
	}
}

func TestServiceOnSQLite(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	db := must(sql.Open("sqlite", filepath.Join(dir, "warehouse.db")+"?_pragma=busy_timeout(60000)"))
	defer db.Close()
	play(t, db, dir, "")
}

func TestServiceOnPostgreSQL(t *testing.T) {
	t.Parallel()
	postgres := must(sqltest.Postgres())
	defer postgres.Stop()
	url := sqltest.PostgresDSN(postgres.Addr)
	db := must(sql.Open("pgx", url))
	defer db.Close()
	play(t, db, "", url)
}

func TestReplicaThatStartsInAnOutageWaits(t *testing.T) {
	t.Parallel()
	postgres := must(sqltest.Postgres())
	defer postgres.Stop()
	postgres.Halt(syscall.SIGINT)
	d := deployment{t, "", sqltest.PostgresDSN(postgres.Addr), "", time.Now().In(zone).AddDate(0, 0, -2)}
	cmd, _, await := d.start()
	await("cannot take part in the election")
	if err := postgres.Resume(); err != nil {
		t.Fatal(err)
	}
	await(" done ")
	d.drain(cmd)
}

func TestStandbyExitsWithZeroAfterSIGTERM(t *testing.T) {
	t.Parallel()
	d := deployment{t, t.TempDir(), "", "", time.Now().In(zone).AddDate(0, 0, -1)}
	leader, _, await := d.start()
	await(" done ")
	standby, _, await := d.start()
	await("standing by")
	d.drain(standby)
	d.drain(leader)
}

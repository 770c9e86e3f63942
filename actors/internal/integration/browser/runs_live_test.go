//go:build integration

package browser

import (
	"context"
	"database/sql"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"
	_ "github.com/jackc/pgx/v5/stdlib"
	_ "modernc.org/sqlite"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/fence/sqlfence"
	"github.com/leasekeeper/lkactor/actors/graph"
	"github.com/leasekeeper/lkactor/actors/internal/runs"
	"github.com/leasekeeper/lkactor/actors/testutil/sqltest"
	"github.com/leasekeeper/lkactor/actors/testutil/systemtest"
)

func openLedger(t *testing.T, driver, dsn string) sqlfence.Ledger {
	db, err := sql.Open(driver, dsn)
	must(t, err)
	t.Cleanup(func() { _ = db.Close() })
	return sqlfence.NewLedger(db, map[string]sqlfence.Dialect{"sqlite": sqlfence.SQLite, "pgx": sqlfence.PostgreSQL}[driver])
}

// TestSlowService is the child process of TestRunsPageNamesASlowCommit, which kills it.
func TestSlowService(t *testing.T) {
	driver, dsn, ok := strings.Cut(os.Getenv("SLOW_SERVICE"), " ")
	if !ok {
		t.Skip("runs only as a child process")
	}
	ledger := openLedger(t, driver, dsn)
	commit := func(name string, d time.Duration, after ...string) graph.Task {
		work := func(context.Context, graph.Attempt, *sql.Tx) error { time.Sleep(d); return nil }
		return graph.Task{Name: name, After: after, Work: graph.Commit(ledger, name, work)}
	}
	g := graph.Graph{Tasks: []graph.Task{commit("extract", 0), commit("load", time.Hour, "extract"), commit("report", 0, "load")}}
	engine, err := actors.Start(systemtest.New(t), actors.Config{})
	must(t, err)
	build := func(context.Context, string) (graph.Graph, error) { return g, nil }
	service := graph.Service{Build: build, Logger: slog.New(slog.DiscardHandler)}
	must(t, graph.RunsOf(ledger, "warehouse").Serve(t.Context(), engine.Client(), service))
}

func TestRunsPageNamesASlowCommit(t *testing.T) {
	t.Parallel()
	t.Run("SQLite", func(t *testing.T) {
		file := filepath.Join(t.TempDir(), "runs.db")
		testSlowThenKilled(t, "sqlite", "file:"+file+"?_pragma=busy_timeout(30000)&_pragma=journal_mode(WAL)", "SQLite")
	})
	t.Run("PostgreSQL", func(t *testing.T) {
		server, err := sqltest.Postgres()
		must(t, err)
		t.Cleanup(func() { must(t, server.Stop()) })
		testSlowThenKilled(t, "pgx", sqltest.PostgresDSN(server.Addr), "connection pool")
	})
}

func testSlowThenKilled(t *testing.T, driver, dsn, cause string) {
	ledger := openLedger(t, driver, dsn)
	must(t, ledger.CreateSchema(t.Context()))
	rs := graph.RunsOf(ledger, "warehouse")
	must(t, rs.Submit(t.Context(), "2027-01-07", "2027-01-08"))
	service := exec.Command(os.Args[0], "-test.run=^TestSlowService$", "-test.timeout=2m")
	service.Env = append(os.Environ(), "SLOW_SERVICE="+driver+" "+dsn)
	service.Stdout, service.Stderr = os.Stderr, os.Stderr
	must(t, service.Start())
	kill := func() { _ = service.Process.Kill(); _ = service.Wait() }
	defer kill()

	p := openConsole(t, serveRefreshing(t, rs, "0.1"), "?run=2027-01-07")
	p.awaitText("#working", "load attempt 1, running since")
	p.wantCount(".alert", 0)

	kill()
	store := ledger.Tables(ledger).Runs()
	row, err := store.Get(t.Context(), "warehouse", "2027-01-07", false)
	must(t, err)
	heartbeat := row.Progress().Heartbeat
	heartbeat.At = heartbeat.At.Add(-2 * time.Minute)
	row.SetHeartbeat(heartbeat, nil)
	_, err = store.Put(t.Context(), "warehouse", &row)
	must(t, err)
	p.awaitText(".alert", "no heartbeat since")
	p.wantText(".alert", "cannot tell whether the scheduler is slow or dead", cause)
	p.wantText("#stale", "1 running at the last heartbeat", "load")

	p.do(chromedp.Navigate(servePage(t, rs)))
	p.wantText(".alert", "2027-01-07: no heartbeat since", "load attempt 1")
	p.wantCount(".alert", 1)
	p.wantCount("td.stale", 1)
	p.screenshot("runs-killed-" + driver)
}

// awaitRefresh refreshes the page, and waits until its content has been replaced.
func (p *consoleTab) awaitRefresh() {
	p.t.Helper()
	p.eval(`window.before = document.querySelector("main")`)
	p.refresh()
	p.await(`window.before?.isConnected === false`)
}

func TestRefreshDoesNotDisturbTheReader(t *testing.T) {
	t.Parallel()
	var days []string
	for i := range 30 {
		days = append(days, fmt.Sprintf("2027-01-%02d", i+1))
	}
	p := openConsole(t, serveRuns(t, days, days[3], []string{"berlin", "paris"}), "")
	p.emulate("light", phoneWidth)
	p.do(chromedp.Navigate(p.url))
	p.await(`(({ left, right }) => left >= document.querySelector("tbody th").getBoundingClientRect().right && right < innerWidth)(
		document.querySelector("thead .failed").getBoundingClientRect())`)
	p.screenshot("runs-failed-phone")

	p.eval(`document.querySelector("input").focus()`)
	p.press("2027-0")
	p.eval(`document.querySelector(".grid").scrollLeft = 100`)
	p.awaitRefresh()
	p.await(`document.activeElement.value === "2027-0" && document.querySelector(".grid").scrollLeft === 100`)

	p.eval(`document.querySelector("th a[title='%s']").focus()`, days[3])
	p.awaitRefresh()
	p.await(`document.activeElement.title === %q`, days[3])

	p.findRun(days[3])
	p.click("#done summary", "done")
	p.awaitRefresh()
	p.await(`document.activeElement.matches("#done:not([open]) summary") && document.querySelector("#failed").open`)

	p.eval(`getSelection().selectAllChildren(document.querySelector("h1 bdi"))`)
	p.refresh()
	p.awaitText("#notice", "while text is selected")
	p.await(`String(getSelection()) === %q`, days[3])
}

func TestFailedRefreshKeepsThePageAndSaysSo(t *testing.T) {
	t.Parallel()
	page := pageHandler(storeRuns(t, func(*runs.Row) {}, "2027-01-07"), "0.1")
	var isDown atomic.Bool
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if isDown.Load() {
			http.Error(w, "bad gateway", http.StatusBadGateway)
			return
		}
		page(w, r)
	}))
	t.Cleanup(server.Close)
	p := openConsole(t, server.URL, "")
	isDown.Store(true)
	p.awaitText("#notice", "may be out of date")
	p.wantText(".alert", "2027-01-07")
	isDown.Store(false)
	p.await(`document.querySelector("#notice").textContent === ""`)
}

func TestRunsPageReloadsWithoutScripts(t *testing.T) {
	t.Parallel()
	p := openConsole(t, servePage(t, storeRuns(t, func(*runs.Row) {}, "2027-01-07")), "")
	const reload = `meta[http-equiv="refresh"]`
	p.wantCount(reload, 0)
	_, err := chromedp.Call(p.ctx, emulation.SetScriptExecutionDisabled, emulation.SetScriptExecutionDisabledParams{Value: true})
	must(t, err)
	p.do(chromedp.Navigate(p.url + "?run=2027-01-07"))
	p.wantCount(reload, 1)
	p.wantText(".alert", "no heartbeat since")
}

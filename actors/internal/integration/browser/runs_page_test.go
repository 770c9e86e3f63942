//go:build integration

package browser

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/graph"
	"github.com/leasekeeper/lkactor/actors/graph/runpage"
	"github.com/leasekeeper/lkactor/actors/locktest"
	"github.com/leasekeeper/lkactor/actors/testutil/systemtest"
)

// serveRuns executes ids up to the one whose part fails, and returns the URL of their page.
func serveRuns(t *testing.T, ids []string, failing string, parts []string, more ...string) string {
	ledger := new(locktest.Ledger[struct{}])
	task := func(name string, after ...string) graph.Task {
		work := func(_ context.Context, a graph.Attempt) error {
			if a.ID == failing && name == parts[1] {
				return context.DeadlineExceeded
			}
			return nil
		}
		return graph.Task{Name: name, After: after, Work: graph.Checkpoint(ledger, name, work)}
	}
	list := func(context.Context, graph.Attempt) ([]string, error) { return parts, nil }
	part := func(name string) graph.Task { return graph.Task{Work: task(name).Work} }
	tasks := []graph.Task{{Name: "orders", Work: graph.Expand(ledger, "list", list, part)}, task("refunds"), task("report", "orders", "refunds")}
	for _, name := range more {
		tasks = append(tasks, task(name))
	}

	runs := graph.RunsOf(ledger, "warehouse")
	must(t, runs.Submit(t.Context(), ids...))
	engine, err := actors.Start(systemtest.New(t), actors.Config{})
	must(t, err)
	defer engine.Stop(t.Context())
	drain, stop := context.WithCancel(t.Context())
	defer stop()
	must(t, runs.Serve(t.Context(), engine.Client(), graph.Service{
		Build:       func(context.Context, string) (graph.Graph, error) { return graph.Graph{Tasks: tasks}, nil },
		WaitContext: drain, Backoff: 10 * time.Minute, Logger: slog.New(slog.DiscardHandler),
		OnEnd: func(e graph.Ended) {
			if e.ID == failing {
				stop()
			}
		},
	}))
	return servePage(t, runs)
}

// servePage serves the page without its periodic refresh, which would interrupt a slow audit.
func servePage(t *testing.T, runs *graph.Runs) string { return serveRefreshing(t, runs, "3600") }

func serveRefreshing(t *testing.T, runs *graph.Runs, seconds string) string {
	mux := http.NewServeMux()
	mux.Handle("/ops/runs", pageHandler(runs, seconds))
	server := httptest.NewServer(mux)
	t.Cleanup(server.Close)
	return server.URL + "/ops/runs"
}

// pageHandler serves the page with another interval between its refreshes.
func pageHandler(runs *graph.Runs, seconds string) http.HandlerFunc {
	page := runpage.New(runs)
	return func(w http.ResponseWriter, r *http.Request) {
		response := httptest.NewRecorder()
		page.ServeHTTP(response, r)
		maps.Copy(w.Header(), response.Header())
		w.WriteHeader(response.Code)
		_, _ = w.Write(bytes.Replace(response.Body.Bytes(), []byte(`data-refresh="30"`), []byte(`data-refresh="`+seconds+`"`), 1))
	}
}

func TestRunsPageLeadsToTheReason(t *testing.T) {
	t.Parallel()
	var days []string
	for i := range 36 {
		days = append(days, time.Date(2026, 12, 3+i, 0, 0, 0, 0, time.UTC).Format(time.DateOnly))
	}
	p := openConsole(t, serveRuns(t, days, "2027-01-06", []string{"berlin", "paris"}), "")
	p.wantText(".alert", "2027-01-06: a task has failed", "orders/paris", "timed out", "retry is due", "Later runs wait")
	p.wantCount("th a", 31)
	p.wantCount("script", 1)
	const want = "queued failed done,  failed done,  done done,  blocked done"
	if got := p.eval(`[...document.querySelectorAll("tr")].slice(1).map((r) => [...r.cells].slice(1, 4).map((c) => c.title).join(" ")).join(", ")`); got != want {
		t.Errorf("the grid begins with %q, want %q", got, want)
	}
	p.wantText(".summary", "Runs: 34 of 36 done, 1 failed, 1 queued", "Oldest unfinished run: 2027-01-06", "Last success")
	p.audit("runs")

	p.click("th a", "2027-01-07")
	p.awaitText("h1", "queued")
	p.wantText(".alert", "2027-01-06")
	p.click("nav a", "All")
	p.click("a", "Older runs")
	p.awaitText("th a", "2026-12-07")
	p.wantCount("th a", 5)
	p.audit("runs-paged")
	p.click("a", "Newer runs")
	p.awaitText("th a", "2027-01-07")
	p.click(".alert a", "2027-01-06")
	p.awaitText("h1", "failed")
	p.wantText("main", "1 failed", "timed out", "blocked by orders/paris", "3 done")
	p.audit("run")
}

func TestRunsPageWithManyAndHostileNames(t *testing.T) {
	t.Parallel()
	const id, part = `<b>"a&run=b"#x %41?`, `<img src=x onerror="throw 1">`
	var names []string
	for i := range 1000 {
		names = append(names, fmt.Sprintf("table_%0*d", 4+i%2*60, i))
	}
	p := openConsole(t, serveRuns(t, []string{"1", id}, id, []string{"a", part}, names...), "")
	p.wantCount("tbody tr", 1003)
	p.wantText(".alert", id, part)
	p.emulate("light", phoneWidth)
	p.screenshot("runs-large-phone")
	p.wantNoOverflow("the grid")
	p.click(".alert a", id)
	p.awaitText("h1", id)
	p.wantText("details", "1 failed", part)
	p.wantCount("b, img", 0)
	p.wantNoOverflow("a run")
	if height := p.eval("document.body.scrollHeight < 2 * innerHeight"); height != "true" {
		t.Error("the finished tasks bury the failure")
	}
}

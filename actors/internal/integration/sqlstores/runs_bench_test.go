//go:build integration

package sqlstores

import (
	"context"
	"database/sql"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"runtime"
	"syscall"
	"testing"
	"time"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/graph"
	"github.com/leasekeeper/lkactor/actors/graph/runpage"
	"github.com/leasekeeper/lkactor/actors/testutil/systemtest"
)

// forEachService runs a benchmark on the runs of a new graph in each database.
func forEachService(b *testing.B, run func(*testing.B, *harness, *graph.Runs)) {
	for _, backend := range []backend{postgres, mariadb, sqlite} {
		b.Run(backend.name, func(b *testing.B) {
			h := newHarness(b, backend)
			run(b, h, graph.RunsOf(h.ledger(), h.table))
		})
	}
}

// complete submits ids, and waits until they are done.
func (h *harness) complete(rs *graph.Runs, ended <-chan graph.Ended, ids ...string) {
	h.check(rs.Submit(h.ctx, ids...))
	for range ids {
		if e := <-ended; e.Err != nil {
			h.Fatal(e.Err)
		}
	}
}

// BenchmarkSubmit submits 1,000 IDs that are known.
func BenchmarkSubmit(b *testing.B) {
	forEachService(b, func(b *testing.B, h *harness, rs *graph.Runs) {
		ids := numbered(1000)
		h.check(rs.Submit(h.ctx, ids...))
		for b.Loop() {
			h.check(rs.Submit(h.ctx, ids...))
		}
	})
}

// BenchmarkServe compares a run of one task that is submitted and served with a call of graph.Run.
func BenchmarkServe(b *testing.B) {
	forEachService(b, func(b *testing.B, h *harness, rs *graph.Runs) {
		const batch = 500
		task, other := h.row(h.ledger(), "a"), h.row(h.ledger(), "b")
		task.Name, other.Name = "a", "b"
		c, ended := h.engine(), h.serve(rs, graph.Graph{Tasks: []graph.Task{task}}, 0)
		var served, called time.Duration
		for round := 0; b.Loop(); round++ {
			var ids []string
			for i := range batch {
				ids = append(ids, fmt.Sprint(round, "-", i))
			}
			began := time.Now()
			h.complete(rs, ended, ids...)
			served += time.Since(began)

			began = time.Now()
			for _, id := range ids {
				g := h.graph(id, other)
				g.Name += "-called"
				h.mustRun(c, g)
			}
			called += time.Since(began)
		}
		b.ReportMetric(0, "ns/op")
		b.ReportMetric(served.Seconds()*1000/float64(batch*b.N), "ms/run")
		b.ReportMetric(float64(served)/float64(called), "x-Run")
	})
}

// BenchmarkIdle reports the share of a core that this process uses for a service without work, behind
// a failed run with a plan of 100,000 tasks.
func BenchmarkIdle(b *testing.B) {
	forEachService(b, func(b *testing.B, h *harness, rs *graph.Runs) {
		g := graph.Graph{Tasks: []graph.Task{{Name: "first", Work: graph.Repeat(func(context.Context, graph.Attempt) error { return sql.ErrNoRows })}}}
		for _, name := range numbered(100_000) {
			g.Tasks = append(g.Tasks, step(name, func() {}, "first"))
		}
		h.check(rs.Submit(h.ctx, numbered(10_000)...))
		<-h.serve(rs, g, 0)
		cpu := func() time.Duration {
			var usage syscall.Rusage
			h.check(syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
			return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
		}
		runtime.GC()
		before := cpu()
		for b.Loop() {
			time.Sleep(3 * time.Second)
		}
		b.ReportMetric(0, "ns/op")
		b.ReportMetric(100*float64(cpu()-before)/float64(b.Elapsed()), "%-core")
	})
}

// BenchmarkPage renders the grid of 20 runs, each with a fan-out.
func BenchmarkPage(b *testing.B) {
	for _, parts := range []int{10, 1000} {
		b.Run(fmt.Sprint("parts=", parts), func(b *testing.B) {
			forEachService(b, func(b *testing.B, h *harness, rs *graph.Runs) {
				h.complete(rs, h.serve(rs, h.fanOut(h.ledger(), numbered(parts)...), 0), numbered(20)...)
				for b.Loop() {
					w := httptest.NewRecorder()
					if runpage.New(rs).ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/", nil)); w.Code != http.StatusOK {
						b.Fatal(w.Body)
					}
				}
			})
		})
	}
}

// BenchmarkFanOut serves runs with one fan-out. An op is a part.
func BenchmarkFanOut(b *testing.B) {
	for _, parts := range []int{200, 20_000} {
		b.Run(fmt.Sprint("parts=", parts), func(b *testing.B) {
			forEachService(b, func(b *testing.B, h *harness, rs *graph.Runs) {
				ended := h.serve(rs, h.fanOut(h.ledger(), numbered(parts)...), 0)
				for id := 0; b.Loop(); id++ {
					h.complete(rs, ended, fmt.Sprint(id))
				}
				b.ReportMetric(float64(b.Elapsed())/float64(b.N*parts), "ns/op")
			})
		})
	}
}

// BenchmarkLead wins an election that has no leader, starts an engine, and resigns.
func BenchmarkLead(b *testing.B) {
	forEachService(b, func(b *testing.B, h *harness, _ *graph.Runs) {
		system, config := systemtest.New(h), actors.Config{Logger: slog.New(slog.DiscardHandler)}
		for b.Loop() {
			h.check(actors.Lead(h.ctx, system, config, h.election(0), func(context.Context, *client.Client) error { return nil }))
		}
	})
}

// BenchmarkOperate reports the time of an operator's calls for each run.
func BenchmarkOperate(b *testing.B) {
	for _, n := range []int{30, 1500} {
		b.Run(fmt.Sprint("runs=", n), func(b *testing.B) {
			forEachService(b, func(b *testing.B, h *harness, _ *graph.Runs) {
				took := map[string]time.Duration{}
				measure := func(name string, call func() error) {
					began := time.Now()
					h.check(call())
					took[name] += time.Since(began)
				}
				for round := 0; b.Loop(); round++ {
					rs, ids := graph.RunsOf(h.ledger(), fmt.Sprint(h.table, "-", round)), numbered(n)
					h.check(rs.Submit(h.ctx, ids...))
					measure("Cancel", func() error { return rs.Cancel(h.ctx, ids...) })
					measure("Resume", func() error { return rs.Resume(h.ctx, ids...) })
					task := graph.Task{Name: "a", Work: graph.Commit(h.ledger(), rs.Name(), func(context.Context, graph.Attempt, *sql.Tx) error { return nil })}
					h.complete(rs, h.serve(rs, graph.Graph{Tasks: []graph.Task{task}}, 8), ids...)
					measure("Prune", func() error { return rs.Prune(h.ctx, time.Now()) })
				}
				b.ReportMetric(0, "ns/op")
				for name, d := range took {
					b.ReportMetric(d.Seconds()*1000/float64(n*b.N), "ms/"+name)
				}
			})
		})
	}
}

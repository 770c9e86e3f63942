package graph_test

import (
	"context"
	"fmt"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/leasekeeper/lkactor/actors/graph"
	"github.com/leasekeeper/lkactor/actors/graph/runpage"
	"github.com/leasekeeper/lkactor/actors/internal/runs"
)

func (s *shop) wantList(q graph.Query, want string) {
	s.Helper()
	infos, err := s.runs.List(s.Context(), q)
	s.check(err)
	var ids []string
	for _, info := range infos {
		ids = append(ids, info.ID)
	}
	if got := strings.Join(ids, " "); got != want {
		s.Errorf("%+v selects %q, want %q", q, got, want)
	}
}

func (s *shop) wantWait(id, behind string, wantSilent bool) {
	s.Helper()
	if p := s.wantStatus(id, "").Progress; p.WaitsFor != behind || p.Silent != wantSilent {
		s.Errorf("run %s has %+v, want it behind %q, and Silent %v", id, p, behind, wantSilent)
	}
}

// deaf returns work that takes d, and ignores the cancellation of its context.
func deaf(d time.Duration) workFunc {
	return func(context.Context, graph.Attempt) error { time.Sleep(d); return nil }
}

func TestStatusShowsWorkAndFailuresUntilTheRunSucceeds(t *testing.T) {
	withShop(t, func(s *shop) {
		s.submit("1")
		s.breakWork("1 a", sleep(time.Hour))
		a := s.task("a", "fetch")
		a.Attempts, a.Backoff, a.Timeout = 2, 10*time.Second, time.Minute
		began := time.Now()
		defer s.serve(graph.Service{Backoff: 10 * time.Minute}, task("fetch", sleep(time.Second)), a)()

		synctest.Sleep(3 * time.Second)
		info := s.wantStatus("1", "begun; fetch done; a working")
		if got := info.Tasks[1]; got.Attempt != 1 || got.Since.Sub(began) != time.Second {
			s.Errorf("got %+v", got)
		}
		s.wantList(graph.Query{State: graph.RunFailed}, "")
		synctest.Sleep(time.Minute)
		s.wantStatus("1", "begun; fetch done; a pending: timed out")
		s.wantList(graph.Query{State: graph.RunFailed}, "1")

		synctest.Sleep(2 * time.Minute)
		info = s.wantStatus("1", "failed: a task has failed; fetch done; a failed: timed out")
		synctest.Sleep(time.Until(info.RetryAt) + 5*time.Second)
		info = s.wantStatus("1", "begun; fetch done; a working: timed out")
		if got := info.Tasks[1]; got.Attempt != 3 || got.Failures != 2 || info.Failures != 1 || info.LastReason != "a task has failed" {
			s.Errorf("got %+v", info)
		}
		s.wantList(graph.Query{State: graph.RunFailed}, "1")

		s.breakWork("1 a", nil)
		synctest.Sleep(time.Hour)
		info = s.wantStatus("1", "done; fetch done; a done")
		info.Worked = info.Worked.Round(time.Millisecond)
		if want := (graph.Progress{Worked: 3*time.Minute + 3*time.Second}); info.Progress != want || info.Tasks[1].Reason != "" {
			s.Errorf("got %+v, want %+v", info, want)
		}
	})
}

func TestCrashesStayVisibleThroughResume(t *testing.T) {
	withShop(t, func(s *shop) {
		s.submit("1")
		s.crash("1")
		s.breakWork("1 a", panicking)
		drain := s.serve(graph.Service{}, s.task("a"))
		synctest.Sleep(time.Hour)
		s.check(drain())
		s.check(s.runs.Resume(s.Context(), "1"))
		if info := s.wantStatus("1", "wanted; a pending: panicked"); info.Crashes != 1 || info.Failures != 1 || info.Silent {
			s.Errorf("got %+v", info)
		}
	})
}

// A countingLedger counts the heartbeats that run attempts write, and remembers the size of the
// largest heartbeat.
type countingLedger struct {
	*database
	heartbeats, bytes *atomic.Int64
}

func (l countingLedger) Runs() runs.Store { return countingTable{l.database.Runs(), l} }

type countingTable struct {
	runs.Store
	ledger countingLedger
}

func (t countingTable) PutReasons(ctx context.Context, name string, row runs.Row) (bool, error) {
	t.ledger.heartbeats.Add(1)
	t.ledger.bytes.Store(max(t.ledger.bytes.Load(), int64(len(row.Reasons))))
	return t.Store.PutReasons(ctx, name, row)
}

func TestHeartbeatsAreFewAndBounded(t *testing.T) {
	for _, test := range []struct {
		tasks, parallel int
		work            time.Duration
		heartbeats      int64
	}{{1, 0, 900 * time.Millisecond, 0}, {105, 1, 100 * time.Millisecond, 10}, {600, 0, 55200 * time.Millisecond, 6}} {
		withShop(t, func(s *shop) {
			l := countingLedger{s.db, new(atomic.Int64), new(atomic.Int64)}
			s.runs = graph.RunsOf(l, "g")
			g := graph.Graph{Parallel: test.parallel}
			for i := range test.tasks {
				g.Tasks = append(g.Tasks, task(fmt.Sprint(i), sleep(test.work)))
			}
			s.submit("1")
			defer s.serve(graph.Service{Build: func(context.Context, string) (graph.Graph, error) { return g, nil }})()
			if synctest.Sleep(2 * time.Minute); l.heartbeats.Load() != test.heartbeats || l.bytes.Load() > 12_000 {
				s.Errorf("%+v: got %d heartbeats of up to %d bytes", test, l.heartbeats.Load(), l.bytes.Load())
			}
		})
	}
}

func TestRunWithoutHeartbeatKeepsItsLastRunningTask(t *testing.T) {
	for _, maxOpen := range []int{0, 4} {
		withShop(t, func(s *shop) {
			s.db.pool = runs.NewPool(maxOpen, false)
			s.submit("1", "2")
			s.breakWork("1 a", sleep(time.Hour))
			drain := s.serve(graph.Service{}, s.task("a"))
			synctest.Sleep(10 * time.Minute)
			s.wantWait("1", "", false)
			lastHeartbeat := s.db.backup()
			s.check(drain())
			s.db.restore(lastHeartbeat)

			if p := s.wantStatus("1", "begun; a working").Progress; !p.Silent || time.Since(p.HeardAt) < 50*time.Minute {
				s.Errorf("got %+v", p)
			}
			s.wantWait("2", "1", false)
		})
	}
}

func TestRunOfAnEarlierReleaseNeedsNoHeartbeat(t *testing.T) {
	withShop(t, func(s *shop) {
		s.submit("1")
		s.crash("1") // the row is running, but has never had a heartbeat
		synctest.Sleep(time.Hour)
		s.wantWait("1", "", false)
	})
}

func TestDueRunIsOverdueIfNoServiceStartsIt(t *testing.T) {
	withShop(t, func(s *shop) {
		s.submit("1", "2", "3")
		s.wantWait("1", "", false)
		synctest.Sleep(time.Hour)
		s.wantWait("1", "", true)
		s.wantWait("3", "1", false)
		s.check(s.runs.Cancel(s.Context(), "1"))
		s.wantWait("2", "", false) // run 2 has only just become next in its queue
		synctest.Sleep(2 * time.Minute)
		s.wantWait("2", "", true)
	})
}

func TestRunWaitsBehindWorkThatHasNotReturned(t *testing.T) {
	withShop(t, func(s *shop) {
		s.submit("1", "2")
		s.breakWork("1 a", deaf(time.Hour))
		drain := s.serve(graph.Service{}, s.task("a"))
		synctest.Sleep(time.Minute)
		s.check(s.runs.Cancel(s.Context(), "1"))
		synctest.Sleep(30 * time.Minute)
		s.wantStatus("1", "canceled; a working")
		s.wantWait("2", "1", false)

		s.check(s.runs.Resume(s.Context(), "1"))
		synctest.Sleep(10 * time.Minute)
		s.wantWait("1", "", false)
		s.check(s.runs.Cancel(s.Context(), "1"))
		s.check(drain())
		s.wantStatus("1", "canceled; a pending")
		s.wantWait("2", "", false)
	})
}

func TestRunWaitsBehindOneThatFailedWithOverlap(t *testing.T) {
	withShop(t, func(s *shop) {
		s.submit("1")
		s.breakWork("1 a", panicking)
		drain := s.serve(graph.Service{Overlap: 2}, s.task("a"))
		synctest.Sleep(time.Minute)
		s.check(drain())
		s.submit("2")
		s.wantWait("2", "", false)
		defer s.serve(graph.Service{}, s.task("a"))()
		synctest.Sleep(time.Hour)
		s.wantWait("2", "1", false)
	})
}

func TestOneWriterStoresAHeartbeatBeforeATransaction(t *testing.T) {
	withShop(t, func(s *shop) {
		s.db.pool = runs.NewPool(0, true)
		s.submit("1")
		s.breakWork("1 a", sleep(time.Minute+250*time.Millisecond))
		s.breakWork("1 b", sleep(time.Hour))
		defer s.serve(graph.Service{}, s.task("a"), s.task("b", "a"))()
		synctest.Sleep(30 * time.Minute)
		if p := s.wantStatus("1", "begun; a done; b working").Progress; !p.Silent {
			s.Errorf("got %+v", p)
		}
	})
}

func TestSummaryAndPages(t *testing.T) {
	withShop(t, func(s *shop) {
		s.check(s.runs.Backfill(s.Context(), "b1", "b2"))
		s.submit("1", "2", "3", "4")
		s.check(s.runs.Cancel(s.Context(), "2"))
		s.breakWork("3 a", panicking)
		began := time.Now()
		defer s.serve(graph.Service{}, s.task("a"))()
		synctest.Sleep(time.Hour)
		sum, err := s.runs.Summary(s.Context())
		s.check(err)
		got := fmt.Sprint(sum.Submitted, sum.Backfills, sum.Oldest.ID, sum.LastDoneAt.Sub(began))
		if want := "map[canceled:1 done:1 failed:1 wanted:1] map[wanted:2]31s"; got != want {
			s.Errorf("got %s, want %s", got, want)
		}
		s.wantList(graph.Query{After: "b1", Limit: 3}, "2 1 b2")
		s.wantList(graph.Query{After: "2"}, "4 3")
	})
}

func TestFailedFilterLooksBeyondHealthyRuns(t *testing.T) {
	withShop(t, func(s *shop) {
		s.submit("1", "2", "3")
		s.breakWork("1 a", failing(1000))
		s.breakWork("2 a", sleep(time.Hour))
		s.breakWork("3 a", sleep(time.Hour))
		defer s.serve(graph.Service{Overlap: 3}, graph.Task{Name: "a", Work: graph.Repeat(s.work("a"))})()
		synctest.Sleep(time.Minute)
		s.wantList(graph.Query{State: graph.RunFailed, Limit: 1}, "1")
	})
}

func (s *shop) storedHeartbeat(id string) (heartbeat runs.Heartbeat) {
	s.db.do(func() { heartbeat = s.db.runs[[2]string{"g", id}].Progress().Heartbeat })
	return heartbeat
}

func TestReplacedRunAttemptStoresNoHeartbeat(t *testing.T) {
	withShop(t, func(s *shop) {
		s.submit("1")
		defer s.serve(graph.Service{}, task("a", deaf(time.Hour)))()
		synctest.Sleep(time.Minute)
		s.db.do(func() { // A newer run attempt becomes the row's owner, and dies.
			row := s.db.runs[[2]string{"g", "1"}]
			row.Token++
			s.db.runs[[2]string{"g", "1"}] = row
		})
		synctest.Sleep(10 * time.Minute)
		if info := s.wantStatus("1", "begun"); !info.Silent {
			s.Errorf("got %+v, want it silent", info.Progress)
		}
	})
}

func TestHeartbeatLimitsItsFailedTasks(t *testing.T) {
	withShop(t, func(s *shop) {
		var g graph.Graph
		for i := range 150 {
			g.Tasks = append(g.Tasks, task(fmt.Sprint(i), failing(1000)))
		}
		s.submit("1")
		build := func(context.Context, string) (graph.Graph, error) { return g, nil }
		defer s.serve(graph.Service{Build: build, Backoff: time.Hour})()
		synctest.Sleep(time.Minute)
		if got := len(s.storedHeartbeat("1").Failed); got != 100 {
			s.Errorf("the heartbeat has %d failed tasks, want 100", got)
		}
	})
}

func TestRedoMakesAFinishedRepeatTaskPending(t *testing.T) {
	withShop(t, func(s *shop) {
		s.submit("1")
		s.breakWork("1 a", panicking)
		drain := s.serve(graph.Service{}, task("fetch", sleep(time.Second)), s.task("a", "fetch"))
		synctest.Sleep(time.Minute)
		s.check(drain())
		s.wantStatus("1", "failed: a task has failed; fetch done; a failed: panicked")
		s.check(s.runs.Redo(s.Context(), "1", ""))
		s.wantStatus("1", "wanted; fetch pending; a pending: panicked")
	})
}

func TestFailedFilterForgetsATaskThatHasSucceeded(t *testing.T) {
	withShop(t, func(s *shop) {
		s.submit("1")
		s.breakWork("1 a", failing(1))
		s.breakWork("1 b", sleep(time.Hour))
		a := s.task("a")
		a.Attempts, a.Backoff = 2, time.Minute
		defer s.serve(graph.Service{}, a, s.task("b", "a"))()
		synctest.Sleep(5 * time.Second)
		s.wantList(graph.Query{State: graph.RunFailed}, "1")
		synctest.Sleep(10 * time.Minute)
		s.wantList(graph.Query{State: graph.RunFailed}, "")
	})
}

func TestRetryIsDueFromTheEndOfItsBackoff(t *testing.T) {
	withShop(t, func(s *shop) {
		s.submit("1")
		s.breakWork("1 a", failing(1))
		drain := s.serve(graph.Service{Backoff: time.Hour}, s.task("a"))
		synctest.Sleep(time.Minute)
		s.check(drain())
		synctest.Sleep(time.Until(s.wantStatus("1", "failed").RetryAt) + time.Second)
		s.wantWait("1", "", false)
		synctest.Sleep(time.Minute)
		s.wantWait("1", "", true)
	})
}

func TestWhoWaitsForWhomAfterABackfillHasStopped(t *testing.T) {
	withShop(t, func(s *shop) {
		s.check(s.runs.Backfill(s.Context(), "b"))
		s.breakWork("b a", sleep(time.Hour))
		s.breakWork("2 a", sleep(time.Hour))
		drain := s.serve(graph.Service{}, s.task("a"), s.task("b", "a"))
		synctest.Sleep(time.Minute)
		s.submit("2")
		crashed := s.db.backup()
		s.check(drain())
		s.wantWait("2", "", false) // not overdue, because the next leader has a minute to start it

		s.db.restore(crashed)
		if sum, err := s.runs.Summary(s.Context()); !sum.Silent || err != nil || !s.wantStatus("b", "begun; a working; b pending").Silent {
			s.Errorf("got %+v, %v", sum, err)
		}
		s.wantWait("2", "b", false) // the owner of b may only be slow
		defer s.serve(graph.Service{}, s.task("a"))()
		synctest.Sleep(10 * time.Minute)
		s.wantWait("b", "2", false)
		s.wantStatus("b", "begun; a pending; b pending")
	})
}

func (s *shop) wantPage(text string) {
	s.Helper()
	w := httptest.NewRecorder()
	runpage.New(s.runs).ServeHTTP(w, httptest.NewRequest("GET", "/", nil))
	if _, body, _ := strings.Cut(w.Body.String(), "<main>"); !strings.Contains(body, text) {
		s.Errorf("the page lacks %q:%.2000s", text, body)
	}
}

func TestPageAlertsToRunsBeyondItsGrid(t *testing.T) {
	withShop(t, func(s *shop) {
		for id := range 50 {
			s.submit(fmt.Sprint(id))
		}
		s.breakWork("0 a", panicking)
		s.breakWork("1 a", deaf(time.Hour))
		drain := s.serve(graph.Service{Overlap: 1}, s.task("a"))
		synctest.Sleep(time.Minute)
		s.check(s.runs.Cancel(s.Context(), "1"))
		synctest.Sleep(10 * time.Minute)
		s.wantPage("<bdi>1</bdi></a>: canceled, but still stopping: a task is still running")
		s.check(drain())
		synctest.Sleep(10 * time.Minute)
		s.wantPage("<bdi>2</bdi></a>: overdue: no scheduler has started it")
	})
}

func TestFailureOfARemovedTaskIsForgotten(t *testing.T) {
	withShop(t, func(s *shop) {
		s.submit("1")
		old := task("old", failing(9))
		old.Backoff = time.Hour
		drain := s.serve(graph.Service{}, old)
		synctest.Sleep(time.Minute)
		s.check(drain())
		s.wantList(graph.Query{State: graph.RunFailed}, "1")
		defer s.serve(graph.Service{}, task("new", sleep(time.Hour)))()
		synctest.Sleep(time.Minute)
		s.wantList(graph.Query{State: graph.RunFailed}, "")
	})
}

func TestOneWriterShowsAFinishedRepeatTaskAsDone(t *testing.T) {
	withShop(t, func(s *shop) {
		s.db.pool = runs.NewPool(0, true)
		s.submit("1")
		s.breakWork("1 a", sleep(time.Hour))
		defer s.serve(graph.Service{}, task("r", sleep(1300*time.Millisecond)), s.task("a", "r"))()
		synctest.Sleep(time.Minute)
		s.wantStatus("1", "begun; r done; a working")
	})
}

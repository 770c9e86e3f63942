package graph_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/graph"
)

// This file tests the shortcuts that save a run queries, such as reusing polled rows and sharing
// input checks. Most tests change the database between two steps of a shortcut.

func TestSubmitWakesTheService(t *testing.T) {
	withShop(t, func(s *shop) {
		s.breakWork("1 a", sleep(0))
		defer s.serve(graph.Service{}, s.task("a"))()
		synctest.Sleep(10 * time.Millisecond)
		s.submit("1")
		s.after(time.Millisecond, "1 a")
	})
}

func TestPolledBackfillDoesNotPassANewSubmission(t *testing.T) {
	withShop(t, func(s *shop) {
		s.check(s.runs.Backfill(s.Context(), "b1", "b2"))
		s.breakWork("b1 a", sleep(50*time.Millisecond))
		defer s.serve(graph.Service{Overlap: 1}, s.task("a"))()
		synctest.Sleep(10 * time.Millisecond)
		s.check(graph.RunsOf(s.db, "g").Submit(s.Context(), "1"))
		s.after(time.Minute, "b1 a, 1 a, b2 a")
	})
}

func TestChangeAfterThePollIsObeyed(t *testing.T) {
	for want, change := range map[string]func(*shop){
		"":    func(s *shop) { s.check(s.runs.Cancel(s.Context(), "1")) },
		"1 a": func(s *shop) { s.redo("1", "") },
		"stale": func(s *shop) {
			s.check(s.db.Present(s.Context(), "runs/g", client.Token(1)<<60))
		},
	} {
		withShop(t, func(s *shop) {
			s.submit("1")
			once := sync.OnceFunc(func() { change(s) })
			drain := s.serve(graph.Service{Build: func(context.Context, string) (graph.Graph, error) {
				once()
				return night(s.task("a")), nil
			}})
			defer drain()
			if want != "stale" {
				s.after(time.Minute, want)
				s.wantStatus("1", map[string]string{"": "canceled", "1 a": "done"}[want])
				return
			}
			s.after(time.Minute, "")
			wantError(s.T, drain(), client.ErrStaleToken)
			s.wantStatus("1", "wanted")
		})
	}
}

func TestRestoreBeforeTheLastWriteIsNoSuccess(t *testing.T) {
	withShop(t, func(s *shop) {
		s.submit("1")
		var backup contents
		s.breakWork("1 a", func(context.Context, graph.Attempt) error {
			backup = s.db.backup()
			return nil
		})
		restore := sync.OnceFunc(func() { s.db.restore(backup) })
		s.db.beforeEnd = func() bool { restore(); return true }
		defer s.serve(graph.Service{}, s.task("a"))()
		s.after(time.Minute, "1 a, 1 a")
		s.wantStatus("1", "done; a done")
	})
}

// join returns a graph in which n Commit tasks lead into one join, and n further tasks follow the
// join. The Commit tasks call the function before. The function after builds each of the following
// tasks.
func (s *shop) join(n int, before workFunc, after func(name string) graph.Task) graph.Graph {
	g, join := night(), graph.Task{Name: "join"}
	for i := range n {
		follower := after(fmt.Sprint("after-", i))
		follower.After = []string{"join"}
		join.After = append(join.After, fmt.Sprint("before-", i))
		g.Tasks = append(g.Tasks, s.commitOf(join.After[i], before), follower)
	}
	g.Tasks = append(g.Tasks, join)
	return g
}

func TestChecksAfterAJoinAreNotQuadratic(t *testing.T) {
	withShop(t, func(s *shop) {
		const n = 300
		_, err := graph.Run(s.Context(), s.env.Client, s.join(n, sleep(0), func(name string) graph.Task { return s.commitOf(name, sleep(0)) }))
		if err != nil || s.db.lookups > 50*n {
			s.Errorf("got %v after %d lookups", err, s.db.lookups)
		}
	})
}

// A task with many inputs may check only the record of a sibling, which is a finished task with the
// same inputs. That shorter check must still detect a restore.
func TestSiblingCheckNoticesARestore(t *testing.T) {
	withShop(t, func(s *shop) {
		var backup contents
		save := sync.OnceFunc(func() { backup = s.db.backup() })
		calls := 0
		g := s.join(20, func(context.Context, graph.Attempt) error { save(); return nil }, func(name string) graph.Task {
			return s.commitOf(name, func(context.Context, graph.Attempt) error {
				// Restore the backup without ending the open transaction, as happens when a dump is
				// restored with SQL statements.
				if calls++; calls == 3 {
					s.db.do(func() { s.db.contents = backup.clone() })
				}
				return nil
			})
		})
		g.Parallel = 1
		_, err := graph.Run(s.Context(), s.env.Client, g)
		// A task without a record fails if a later task has a record. So the run succeeds only if
		// no task was recorded while the records of its inputs were missing.
		s.check(err)
	})
}

// A graph without records never stores its token in the ledger, so the ledger never rejects the
// token as stale. The run attempt must still notice that an engine with higher tokens has taken
// over. Its only chance is to read the ledger's token when it takes ownership of the row.
func TestGraphWithoutRecordsNoticesANewerEngine(t *testing.T) {
	withShop(t, func(s *shop) {
		s.submit("1")
		s.check(s.db.Present(s.Context(), "runs/g", client.Token(1)<<60))
		drain := s.serve(graph.Service{}, graph.Task{Name: "a", Work: graph.Repeat(s.work("a"))})
		s.after(time.Minute, "")
		wantError(s.T, drain(), client.ErrStaleToken)
	})
}

func TestSharedCheckAnswersNoLaterRequest(t *testing.T) {
	withShop(t, func(s *shop) {
		var backup contents
		save := sync.OnceFunc(func() { backup = s.db.backup() })
		restore := sync.OnceFunc(func() { s.db.restore(backup) })
		g := s.join(20, func(context.Context, graph.Attempt) error { save(); return nil }, func(name string) graph.Task {
			return graph.Task{Name: name, Work: graph.Repeat(func(context.Context, graph.Attempt) error {
				if len(s.db.backup().records) < 20 {
					s.Errorf("%s works without its inputs", name)
				}
				restore()
				return nil
			})}
		})
		g.Parallel = 1
		_, err := graph.Run(s.Context(), s.env.Client, g)
		s.check(err)
	})
}

// The tasks first and second share twenty inputs, but second also depends on late. A restore loses
// the record of late and keeps the record of first, so first must not count as a sibling of second.
func TestSiblingMustHaveTheSameInputs(t *testing.T) {
	withShop(t, func(s *shop) {
		var backup contents
		var g graph.Graph
		var common []string
		for i := range 20 {
			common = append(common, fmt.Sprint("in-", i))
			g.Tasks = append(g.Tasks, s.commitOf(common[i], sleep(0)))
		}
		save := sync.OnceFunc(func() { backup = s.db.backup() })
		restore := sync.OnceFunc(func() { s.db.do(func() { s.db.contents = backup.clone() }) })
		first := s.commitOf("first", sleep(0))
		late := s.commitOf("late", func(context.Context, graph.Attempt) error { save(); return nil })
		second := s.commitOf("second", func(context.Context, graph.Attempt) error { restore(); return nil })
		first.After, late.After, second.After = common, []string{"first"}, append([]string{"late"}, common...)
		_, err := graph.Run(s.Context(), s.env.Client, night(append(g.Tasks, first, late, second)...))
		// A task without a record fails if a later task has a record. So the run succeeds only if
		// no task was recorded while the records of its inputs were missing.
		s.check(err)
	})
}

func TestPolledRunsDoNotPassARedo(t *testing.T) {
	withShop(t, func(s *shop) {
		s.submit("1", "2", "3", "4")
		defer s.serve(graph.Service{Overlap: 1}, s.task("a"))()
		s.after(1500*time.Millisecond, "1 a")
		s.redo("1", "")
		s.after(time.Minute, "2 a, 1 undo a, 1 a, 3 a, 4 a")
	})
}

func TestFailedTaskDoesNotCountAsASibling(t *testing.T) {
	withShop(t, func(s *shop) {
		calls := 0
		g := s.join(20, sleep(0), func(name string) graph.Task {
			return s.commitOf(name, func(context.Context, graph.Attempt) error {
				if calls++; name == "after-0" {
					return errors.New("no source")
				}
				return nil
			})
		})
		g.Parallel = 1
		if _, err := graph.Run(s.Context(), s.env.Client, g); err == nil || calls != 20 || len(s.db.backup().records) != 39 {
			s.Errorf("got %v after %d calls", err, calls)
		}
	})
}

// The service polls the row of a new run. Then a restore deletes the row, and the run is submitted
// again. Both rows have revision 0, but their positions differ. Starting the run from the polled
// row must not write the old position back.
func TestStartKeepsThePositionOfAResubmittedRun(t *testing.T) {
	withShop(t, func(s *shop) {
		backup := s.db.backup()
		s.submit("x", "y", "1")
		s.check(s.runs.Cancel(s.Context(), "x"))
		s.check(s.runs.Cancel(s.Context(), "y"))
		s.breakWork("1 a", panicking)
		restore := sync.OnceFunc(func() { s.db.restore(backup); time.Sleep(time.Second); s.submit("1", "2") })
		defer s.serve(graph.Service{Build: func(context.Context, string) (graph.Graph, error) {
			restore()
			return graph.Graph{Tasks: []graph.Task{s.task("a")}}, nil
		}})()
		synctest.Sleep(time.Minute)
		s.wantStatus("1", "failed")
		s.after(0, "")
	})
}

func TestDeletedInputStopsTheTasksAfterAJoin(t *testing.T) {
	withShop(t, func(s *shop) {
		calls := 0
		g := s.join(20, sleep(0), func(name string) graph.Task {
			return s.commitOf(name, func(context.Context, graph.Attempt) error {
				if calls++; calls == 3 {
					s.db.do(func() { delete(s.db.records, [2]string{"g/before-3", "1"}) })
				}
				time.Sleep(300 * time.Millisecond)
				return nil
			})
		})
		g.Parallel = 1
		if _, err := graph.Run(s.Context(), s.env.Client, g); err == nil || calls > 7 {
			s.Errorf("got %v after %d calls", err, calls)
		}
	})
}

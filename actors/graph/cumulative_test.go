package graph_test

import (
	"context"
	"fmt"
	"maps"
	"net/http/httptest"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/graph"
	"github.com/leasekeeper/lkactor/actors/graph/runpage"
	"github.com/leasekeeper/lkactor/actors/internal/runs"
)

// books is a shop with a running total. The task "sales" copies a day's source, and fails if the
// day has none. The task "total" adds the sales to the latest earlier total.
type books struct {
	*shop
	isCumulative bool
	sources      map[string]int // guarded by the shop's mutex
}

func withBooks(t *testing.T, test func(*books)) {
	withShop(t, func(s *shop) { test(&books{shop: s, isCumulative: true, sources: map[string]int{}}) })
}

func (b *books) setSource(amount int, days ...string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, day := range days {
		b.sources[day] = amount
	}
}

func (b *books) source(day string) int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.sources[day]
}

// amounts returns the output of a task, by day.
func (b *books) amounts(task string) map[string]int {
	amounts := map[string]int{}
	for table, rows := range b.db.backup().rows {
		if day, ok := strings.CutPrefix(table, task+" "); ok {
			amounts[day], _ = strconv.Atoi(strings.Join(rows, "+")) // 0 if it was written twice
		}
	}
	return amounts
}

func (b *books) tasks() []graph.Task {
	task := func(name string, compute func(day string) int, after ...string) graph.Task {
		write := func(ctx context.Context, a graph.Attempt, tx *transaction) error {
			amount := compute(a.ID)
			if amount == 0 {
				return errSource
			}
			tx.rows[name+" "+a.ID] = fmt.Sprint(amount)
			return b.work(name)(ctx, a)
		}
		undo := func(ctx context.Context, a graph.Attempt, tx *transaction) error {
			tx.last = func() { delete(b.db.rows, name+" "+a.ID) }
			return b.work("undo "+name)(ctx, a)
		}
		return graph.Task{Name: name, After: after, Work: graph.Commit(b.db, name, write), Undo: graph.Undo(undo)}
	}
	total := task("total", func(day string) int {
		totals, previous := b.amounts("total"), ""
		for other := range totals {
			if other < day {
				previous = max(previous, other)
			}
		}
		return totals[previous] + b.amounts("sales")[day]
	}, "sales")
	total.Cumulative = b.isCumulative
	return []graph.Task{task("sales", b.source), total}
}

// settle serves the books for an hour, and forgets the events.
func (b *books) settle() {
	b.Helper()
	drain := b.serve(graph.Service{}, b.tasks()...)
	synctest.Sleep(time.Hour)
	b.check(drain())
	b.events = nil
}

// load submits days that sell 10 each, and serves them.
func (b *books) load(days ...string) {
	b.setSource(10, days...)
	b.submit(days...)
	b.settle()
}

func (b *books) correct(days ...string) {
	for _, day := range days {
		b.setSource(20, day)
		b.redo(day, "sales")
	}
}

// wrongDays returns the days whose total is not the sum of the sources so far.
func (b *books) wrongDays() (wrong []string) {
	totals, sum := b.amounts("total"), 0
	for _, day := range slices.Sorted(maps.Keys(b.sources)) {
		sum += b.sources[day]
		if totals[day] != sum {
			wrong = append(wrong, day)
		}
	}
	return wrong
}

func (b *books) wantRightTotals() {
	b.Helper()
	if wrong := b.wrongDays(); len(wrong) > 0 {
		b.Errorf("the totals of %s are wrong: %v", wrong, b.amounts("total"))
	}
}

func TestCorrectionReachesTheLaterDays(t *testing.T) {
	for name, play := range map[string]func(*books){
		"200 days in the order of List": func(b *books) {
			var days []string
			for i := range 200 {
				days = append(days, fmt.Sprintf("%03d", i))
			}
			b.load(days...)
			drain := b.serve(graph.Service{}, b.tasks()...)
			for _, day := range slices.Backward(days) {
				b.correct(day)
				synctest.Sleep(time.Second)
			}
			b.check(drain())
		},
		"a failed night is retried between two redos": func(b *books) {
			b.load("1", "2", "3")
			b.submit("4")
			drain := b.serve(graph.Service{}, b.tasks()...)
			synctest.Sleep(time.Second)
			b.setSource(10, "4")
			b.correct("2")
			synctest.Sleep(15 * time.Second)
			b.correct("3")
			b.check(drain())
		},
		"a canceled day is resumed": func(b *books) {
			b.submit("1")
			b.load("2", "3")
			b.check(b.runs.Cancel(b.Context(), "1"))
			b.settle()
			b.resume("2")
			b.settle()
			b.wantStatus("3", "done")
			b.setSource(10, "1")
			b.resume("1")
		},
		"the first day was submitted last": func(b *books) {
			b.load("2", "3")
			b.load("1")
			b.correct("1", "2", "3")
		},
		"only the corrected day is redone": func(b *books) {
			b.load("1", "2", "3")
			b.correct("1")
		},
		"a backfill fills a gap": func(b *books) {
			b.load("1", "3", "4")
			b.setSource(10, "2")
			b.check(b.runs.Backfill(b.Context(), "2"))
		},
		"the days were loaded before they were submitted": func(b *books) {
			b.setSource(10, "1", "2", "3")
			tasks := b.tasks()
			tasks[1].Cumulative = false
			for _, day := range []string{"1", "2", "3"} {
				_, err := graph.Run(b.Context(), b.env.Client, graph.Graph{Name: "g", ID: day, Tasks: tasks})
				b.check(err)
			}
			b.submit("1", "2", "3")
			b.correct("1")
		},
		"days are queued in reverse": func(b *books) {
			b.setSource(10, "1", "2", "3")
			b.check(b.runs.Backfill(b.Context(), "1"))
			b.submit("3", "2")
		},
	} {
		for _, isCumulative := range []bool{true, false} {
			t.Run(fmt.Sprint(name, "/", isCumulative), func(t *testing.T) {
				withBooks(t, func(b *books) {
					b.isCumulative = isCumulative
					play(b)
					b.settle()
					for day := range b.sources {
						b.wantStatus(day, "done")
					}
					if wrong := b.wrongDays(); (len(wrong) == 0) != isCumulative {
						b.Errorf("the days with wrong totals are %s: %v", wrong, b.amounts("total"))
					}
				})
			})
		}
	}
}

func TestLaterDaysRedoOnlyTheirCumulativeTasksAndThoseAfterThem(t *testing.T) {
	withBooks(t, func(b *books) {
		b.setSource(10, "1", "2")
		b.submit("1", "2")
		tasks := append(b.tasks(), b.task("mail", "total"))
		b.release("1 sales, 1 total, 1 mail, 2 sales, 2 total, 2 mail", tasks...)
		b.redo("1", "mail")
		b.release("1 undo mail, 1 mail", tasks...)
		b.redo("1", "total")
		b.release("1 undo mail, 1 undo total, 1 total, 1 mail, 2 undo mail, 2 undo total, 2 total, 2 mail", tasks...)
	})
}

func TestFailedRedoLeavesTheLaterDaysUntouched(t *testing.T) {
	withBooks(t, func(b *books) {
		b.load("1", "2", "3")
		before := []graph.RunInfo{b.wantStatus("2", "done"), b.wantStatus("3", "done")}
		b.setSource(0, "1")
		b.redo("1", "sales")
		b.settle()
		b.wantStatus("1", "failed")
		b.check(b.runs.Prune(b.Context(), time.Now()))
		canceledAt := time.Now()
		b.check(b.runs.Cancel(b.Context(), "1"))
		b.check(b.runs.Prune(b.Context(), canceledAt))
		after := []graph.RunInfo{b.wantStatus("2", "done"), b.wantStatus("3", "done")}
		if totals := b.amounts("total"); !reflect.DeepEqual(before, after) || totals["2"] != 20 || totals["3"] != 30 {
			b.Errorf("got %+v with the totals %v, want %+v", after, totals, before)
		}
		b.setSource(5, "1")
		b.resume("1")
		b.settle()
		b.wantRightTotals()
	})
}

// outdate leaves day 1 done with a correction, and the days after it queued.
func (b *books) outdate() {
	b.correct("1")
	drain := b.serve(graph.Service{}, b.tasks()...)
	b.after(3500*time.Millisecond, "1 undo total, 1 undo sales, 1 sales")
	b.check(drain())
	b.events = nil
}

func TestOutdatedDaySaysWhyAndCannotBeWithdrawn(t *testing.T) {
	withBooks(t, func(b *books) {
		b.load("1", "2", "3")
		b.redo("3", "sales")
		b.outdate()
		wantError(b.T, b.runs.Withdraw(b.Context(), "2"), client.ErrInvalidArgument)
		b.check(b.runs.Withdraw(b.Context(), "3"))
		b.redo("2", "sales")
		b.check(b.runs.Withdraw(b.Context(), "2"))
		b.check(b.runs.Cancel(b.Context(), "2"))
		b.resume("2")
		for _, day := range []string{"2", "3"} {
			if info := b.wantStatus(day, "wanted"); info.OutdatedBy != "1" || len(info.Redo) > 0 {
				b.Errorf("got %+v", info)
			}
		}
		w := httptest.NewRecorder()
		runpage.New(b.runs).ServeHTTP(w, httptest.NewRequest("GET", "/?run=3", nil))
		if !strings.Contains(w.Body.String(), `depend on the earlier run <a href="?run=1">`) {
			b.Errorf("got the page %s", w.Body)
		}
		b.release("2 undo total, 2 total, 3 undo total, 3 total", b.tasks()...)
		if info := b.wantStatus("3", "done"); info.OutdatedBy != "" {
			b.Errorf("got %+v", info)
		}
		b.wantRightTotals()
	})
}

func TestOutdatedDayIsRedoneAfterARollbackOrARunByHand(t *testing.T) {
	withBooks(t, func(b *books) {
		b.load("1", "2")
		b.outdate()
		_, err := graph.Run(b.Context(), b.env.Client, graph.Graph{Name: "g", ID: "2", Tasks: b.tasks()[:1]})
		wantText(b.T, err, `the graph has no task "total"`)
		b.isCumulative = false
		b.breakWork("2 undo total", failing(1))
		b.settle()
		b.wantRightTotals()

		b.setSource(30, "1")
		b.redo("1", "sales")
		b.settle()
		b.wantRightTotals()
	})
}

func TestOutdatedDayThatNeverHadACumulativeTaskNeedsADecision(t *testing.T) {
	withBooks(t, func(b *books) {
		b.isCumulative = false
		b.load("1", "2")
		b.isCumulative = true
		b.outdate()
		b.isCumulative = false
		b.settle()
		b.wantStatus("2", "failed: an earlier run has changed, but this run's graph has no Cumulative task")
		b.resume("2")
		b.release("", b.tasks()...)
		b.wantStatus("2", "done")
	})
}

func TestNewDayDoesNotSilentlyPassAnOlderDayThatLostItsOutput(t *testing.T) {
	withBooks(t, func(b *books) {
		b.load("0", "1", "2")
		for _, day := range []string{"1", "0"} {
			b.setSource(0, day)
			b.redo(day, "sales")
			b.settle()
			b.check(b.runs.Cancel(b.Context(), day))
		}
		b.load("3", "4")
		b.wantStatus("3", `failed: its Cumulative tasks need the canceled runs ["0" "1"]`)
		b.resume("3")
		b.settle()
		b.wantStatus("4", "done")
	})
}

func TestCanceledDayDoesNotHideADayThatWasLoadedBeforeItsSubmission(t *testing.T) {
	withBooks(t, func(b *books) {
		b.setSource(10, "1", "3")
		tasks := b.tasks()
		tasks[1].Cumulative = false
		_, err := graph.Run(b.Context(), b.env.Client, graph.Graph{Name: "g", ID: "3", Tasks: tasks})
		b.check(err)
		b.submit("1", "2", "3")
		b.check(b.runs.Cancel(b.Context(), "2"))
		b.settle()
		b.wantStatus("3", `failed: its Cumulative tasks need the canceled runs ["2"]`)
	})
}

func TestResumedDayWakesTheDayThatFailedWithoutIt(t *testing.T) {
	withBooks(t, func(b *books) {
		b.load("1", "2", "3")
		b.outdate()
		b.check(b.runs.Cancel(b.Context(), "2"))
		defer b.serve(graph.Service{Backoff: 24 * time.Hour}, b.tasks()...)()
		synctest.Sleep(time.Minute)
		b.wantStatus("3", "failed")
		b.resume("2")
		synctest.Sleep(time.Minute)
		b.wantRightTotals()
	})
}

func TestRunWithoutACanceledDayNeedsOneResume(t *testing.T) {
	withBooks(t, func(b *books) {
		b.submit("1", "2")
		b.check(b.runs.Cancel(b.Context(), "1"))
		b.resume("2") // too early to count as a decision
		b.settle()
		b.wantStatus("2", `failed: its Cumulative tasks need the canceled runs ["1"]; Resume`)
		b.resume("2")
		b.settle()
		b.wantStatus("2", "failed: a task has failed")
		b.setSource(10, "2")
		b.settle()
		b.wantStatus("2", "done")

		// The canceled day no longer keeps the later days from being pruned.
		b.check(b.runs.Prune(b.Context(), time.Now()))
		b.wantStatus("2", "pruned")
	})
}

func TestDayBeforeAPrunedDayIsRefusedBeforeAnyUndo(t *testing.T) {
	withBooks(t, func(b *books) {
		b.load("2")
		limit := time.Now()
		b.setSource(10, "1")
		b.load("3")
		b.check(b.runs.Prune(b.Context(), limit))
		b.submit("1")
		b.release("", b.tasks()...)
		b.wantStatus("1", `failed: the later run "2" is pruned`)
	})
	withBooks(t, func(b *books) {
		b.load("1", "2")
		b.resume("1") // so that it ends last
		limit := time.Now()
		b.settle()
		b.check(b.runs.Prune(b.Context(), limit))
		b.correct("1")
		b.release("", b.tasks()...)
		b.wantStatus("1", `failed: the later run "2" is pruned`)
		b.check(b.runs.Withdraw(b.Context(), "1"))
		b.wantStatus("1", "done; sales done; total done")
	})
}

// A watchedLedger lets a test act before or after some of the queries.
type watchedLedger struct {
	*database
	after func(query string)
}

func (l *watchedLedger) Runs() runs.Store { return watchedStore{l.database.Runs(), l} }

func (l *watchedLedger) Present(ctx context.Context, scope string, token client.Token) error {
	l.after("before " + scope)
	defer l.after("after " + scope)
	return l.database.Present(ctx, scope, token)
}

type watchedStore struct {
	runs.Store
	ledger *watchedLedger
}

func (s watchedStore) Unfinished(ctx context.Context, name string, last runs.Queue, since time.Time) ([]string, error) {
	defer s.ledger.after("Unfinished")
	return s.Store.Unfinished(ctx, name, last, since)
}

func TestPruneDoesNotPassARedoThatStartsMeanwhile(t *testing.T) {
	withBooks(t, func(b *books) {
		b.load("1", "2")
		pruner := graph.RunsOf(&watchedLedger{b.db, func(query string) {
			if query == "Unfinished" && b.source("1") != 0 {
				b.setSource(0, "1")
				b.redo("1", "sales")
				b.settle()
			}
		}}, "g")
		b.check(pruner.Prune(b.Context(), time.Now()))
		b.wantStatus("2", "done")
	})
}

// The backup has the run attempt's token and the sales, but not the requests.
func TestRestoreCannotLoseTheRequestsOfLaterDays(t *testing.T) {
	for _, moment := range []string{"before runs/g#00", "after runs/g#00", "work"} {
		t.Run(moment, func(t *testing.T) {
			withBooks(t, func(b *books) {
				b.load("1", "2")
				finished := b.db.backup().runs[[2]string{"g", "2"}]
				isRestored := false
				restore := func(now string) {
					if now == moment && !isRestored {
						isRestored = true
						b.db.do(func() {
							b.db.runs[[2]string{"g", "2"}] = finished
							delete(b.db.tokens, "runs/g#00")
						})
					}
				}
				b.breakWork("1 total", func(context.Context, graph.Attempt) error { restore("work"); return nil })
				b.correct("1")
				b.runs = graph.RunsOf(&watchedLedger{b.db, restore}, "g")
				b.settle()
				if !isRestored {
					b.Error("the database was not restored")
				}
				b.wantRightTotals()
			})
		})
	}
}

func TestCumulativeTasksRefuseIDsOfDifferentLengths(t *testing.T) {
	for _, days := range [][]string{{"9", "10"}, {"10", "9"}} {
		withBooks(t, func(b *books) {
			b.load(days[0])
			b.load(days[1])
			b.wantStatus(days[1], "failed: Cumulative tasks compare IDs as text")
			b.check(b.runs.Cancel(b.Context(), days[1]))
			b.redo(days[0], "total")
			b.settle()
			b.resume(days[0])
			b.settle()
			b.wantStatus(days[0], "done")
		})
	}
}

func TestInvalidUsesOfCumulative(t *testing.T) {
	withBooks(t, func(b *books) {
		run := func(g graph.Graph) error {
			_, err := graph.Run(b.Context(), b.env.Client, g)
			return err
		}
		b.setSource(10, "1")
		g := night(b.tasks()...)
		wantText(b.T, run(g), "call Runs.Submit for this ID first")
		wantText(b.T, run(night(graph.Task{Name: "a", Cumulative: true, Work: graph.Repeat(sleep(0))})), "needs a record")
		mail := b.task("mail", "total")
		mail.Undo = graph.UndoWork{}
		wantText(b.T, run(night(append(b.tasks(), mail)...)), `task "mail" needs an Undo`)
		g.Overlap = true
		wantText(b.T, run(g), "remove Overlap")

		b.submit("1")
		drain := b.serve(graph.Service{Overlap: 2}, b.tasks()...)
		b.after(time.Minute, "")
		b.check(drain())
		b.wantStatus("1", `failed: invalid argument: task "total" is Cumulative, so its runs must not overlap`)
	})
}

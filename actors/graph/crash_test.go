package graph_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/leasekeeper/lkactor/actors/graph"
	"github.com/leasekeeper/lkactor/actors/internal/runs"
)

// setCrashes stores a crash count in the row of a run, and leaves the row owned by a dead process.
// The next run attempt therefore counts one more crash.
func (s *shop) setCrashes(name, id string, crashes int64) {
	s.db.do(func() {
		row := s.db.runs[[2]string{name, id}]
		row.State, row.Token, row.Crashes = runs.Begun, 1<<40, crashes
		s.db.runs[[2]string{name, id}] = row
	})
}

func TestResumeForgetsTheCrashes(t *testing.T) {
	withShop(t, func(s *shop) {
		s.submit("1")
		s.setCrashes("g", "1", 9)
		defer s.serve(graph.Service{}, s.task("a"))()
		s.after(time.Minute, "")
		s.wantStatus("1", "failed: crash loop")
		s.check(s.runs.Resume(s.Context(), "1"))
		s.after(time.Minute, "1 a")
	})
}

func TestCrashLoopsOfAllGraphsAreRetriedOneAtATime(t *testing.T) {
	withShop(t, func(s *shop) {
		other := &shop{T: s.T, env: s.env, db: s.db, runs: graph.RunsOf(s.db, "other")}
		s.submit("1", "2")
		s.check(other.runs.Submit(s.Context(), "3"))
		s.setCrashes("g", "1", 3)
		s.setCrashes("g", "2", 2)
		s.setCrashes("other", "3", 3)
		a := graph.Task{Name: "a", Work: graph.Repeat(sleep(time.Second))}
		defer s.serve(graph.Service{Overlap: 2}, a)()
		synctest.Wait()
		defer other.serve(graph.Service{}, a)()
		synctest.Sleep(1500 * time.Millisecond)
		s.wantStatus("1", "done")
		s.wantStatus("2", "done")
		other.wantStatus("3", "begun")
		synctest.Sleep(time.Second)
		other.wantStatus("3", "done")
	})
}

func TestWorkThatCrashesTheDatabaseBecomesEverRarer(t *testing.T) {
	withShop(t, func(s *shop) {
		var crashes []time.Time
		s.breakWork("1 a", func(context.Context, graph.Attempt) error {
			s.db.do(func() { crashes = append(crashes, time.Now()) })
			s.db.restart(time.Second)
			return errDown
		})
		s.submit("1")
		crasher := s.task("a")
		crasher.Work = graph.Commit(s.db, "a", func(ctx context.Context, a graph.Attempt, _ *transaction) error {
			_ = s.work("a")(ctx, a)
			return nil // the transaction is lost
		})
		defer s.serve(graph.Service{}, crasher)()
		synctest.Sleep(30 * time.Minute)
		s.db.do(func() {
			if len(crashes) < 8 || len(crashes) > 10 {
				s.Fatalf("got %d crashes", len(crashes))
			}
			for i := 6; i < len(crashes); i++ {
				if last, before := crashes[i].Sub(crashes[i-1]), crashes[i-1].Sub(crashes[i-2]); last < before*3/2 {
					s.Errorf("crash %d follows after %v, and the one before it after %v", i, last, before)
				}
			}
		})
		s.breakWork("1 a", nil)
		s.after(3*time.Hour, "1 a")
		s.wantStatus("1", "done")
	})
}

func TestNextCrashLoopIsRetriedOnceTheFirstRecordsATask(t *testing.T) {
	withShop(t, func(s *shop) {
		s.submit("1", "2")
		s.setCrashes("g", "1", 3)
		s.setCrashes("g", "2", 3)
		s.breakWork("1 b", sleep(time.Hour))
		defer s.serve(graph.Service{Overlap: 2}, s.task("a"), s.task("b", "a"))()
		s.after(time.Minute, "1 a, 2 a")
	})
}

func TestRestoreCountsAsNoCrash(t *testing.T) {
	withShop(t, func(s *shop) {
		calls := 0
		s.submit("1")
		defer s.serve(graph.Service{}, s.commitOf("a", func(context.Context, graph.Attempt) error {
			if calls++; calls <= 7 {
				s.db.do(func() { clear(s.db.tokens) })
			}
			return nil
		}))()
		synctest.Sleep(time.Hour)
		s.wantEnds("1 done")
	})
}

func TestHealthyRunDoesNotLetASecondCrashLoopStart(t *testing.T) {
	withShop(t, func(s *shop) {
		s.submit("1", "2", "3")
		s.setCrashes("g", "1", 3)
		s.setCrashes("g", "2", 3)
		s.breakWork("1 a", sleep(time.Minute))
		defer s.serve(graph.Service{Overlap: 3}, graph.Task{Name: "a", Work: graph.Repeat(s.work("a"))})()
		s.after(30*time.Second, "3 a")
		s.after(time.Minute, "1 a, 2 a")
	})
}

func TestOrdinaryFailureForgetsTheCrashes(t *testing.T) {
	withShop(t, func(s *shop) {
		s.submit("1")
		s.setCrashes("g", "1", 3)
		s.breakWork("1 a", failing(1))
		defer s.serve(graph.Service{Backoff: time.Hour}, s.task("a"))()
		synctest.Sleep(time.Minute)
		s.wantStatus("1", "failed")
		s.db.do(func() {
			if crashes := s.db.runs[[2]string{"g", "1"}].Crashes; crashes != 0 {
				s.Errorf("got %d crashes", crashes)
			}
		})
	})
}

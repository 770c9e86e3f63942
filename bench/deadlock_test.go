package bench_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/job"
)

const (
	// Each job of a burst acquires from 1 to maxLocksPerJob of burstLocks locks.
	burstLocks     = 6
	maxLocksPerJob = 3
	// burstRunning is the number of jobs that run at once in a burst with a limit.
	burstRunning = 8

	smallBurst = 1000
	largeBurst = 4000
)

// A limit is a way to run fewer jobs at once.
type limit string

const (
	noLimit        limit = "none"
	countLimit     limit = "count"     // in the scheduler
	semaphoreLimit limit = "semaphore" // in Task.Locks
)

var limits = []limit{noLimit, countLimit, semaphoreLimit}

// A burst is a number of jobs that are ready together. They do no work, and acquire their locks one
// by one.
type burst struct {
	jobs        int
	limit       limit
	inNameOrder bool
}

func (b burst) String() string { return fmt.Sprintf("jobs=%d/limit=%s", b.jobs, b.limit) }

// compareBursts measures load. It takes turns with reference, so that a change in the speed of the
// machine affects both, and reports the ratio of their times per job in the given unit.
func (s *service) compareBursts(b benchmark, load, reference burst, unit string) {
	var loadSum, referenceSum totals
	for seed := uint64(0); b.Loop(); seed++ {
		s.runBurst(b, load, seed, &loadSum)
		s.runBurst(b, reference, seed, &referenceSum)
	}
	loadSum.report(b)
	b.ReportMetric(loadSum.nsPerJob()/referenceSum.nsPerJob(), unit)
}

// runBurst fails unless every job succeeds. The seed determines which locks each job acquires.
func (s *service) runBurst(tb testing.TB, b burst, seed uint64, sum *totals) {
	maxRunning := b.jobs
	if b.limit == countLimit {
		maxRunning = burstRunning
	}
	s.runJobs(tb, b.tasks(seed), maxRunning, sum)
}

// runJobs runs the tasks as actors, at most maxRunning at a time, and fails unless all succeed.
func (s *service) runJobs(tb testing.TB, tasks []job.Task, maxRunning int, sum *totals) {
	results := make(chan *job.Done, len(tasks))
	sched := &cappedScheduler{clients: s.clients, room: maxRunning, pending: tasks, results: results}
	sum.measure(func() {
		pid := s.system.Root.Spawn(actor.PropsFromFunc(sched.Receive))
		defer s.system.Root.Stop(pid)
		for range tasks {
			done := <-results
			if done.Err != nil {
				tb.Fatalf("%s: %v", done.Name, done.Err)
			}
			sum.jobs++
			sum.aborts += done.Attempts - 1
		}
	})
}

func (b burst) tasks(seed uint64) []job.Task {
	random := rand.New(rand.NewPCG(seed, 0))
	tasks := make([]job.Task, b.jobs)
	for i := range tasks {
		locks := random.Perm(burstLocks)[:1+random.IntN(maxLocksPerJob)]
		if b.inNameOrder {
			slices.Sort(locks)
		}
		run := func(ctx context.Context, g *client.Group) error {
			for _, lock := range locks {
				if _, err := g.Acquire(ctx, fmt.Sprint("lock-", lock)); err != nil {
					return err
				}
			}
			return nil
		}
		task := job.Task{Name: fmt.Sprint("job-", i), Func: run}
		if b.limit == semaphoreLimit {
			task.Locks = []client.Claim{client.Lock("admission", client.Limit(burstRunning))}
		}
		tasks[i] = task
	}
	return tasks
}

func TestBurstsFinish(t *testing.T) {
	const jobs = 100
	s := startInMemory(t)
	for _, limit := range limits {
		s.runBurst(t, burst{jobs: jobs, limit: limit}, 0, new(totals))
	}
	var ordered totals
	s.runBurst(t, burst{jobs: jobs, inNameOrder: true}, 0, &ordered)
	if ordered.aborts != 0 {
		t.Errorf("%d jobs in name order were aborted %d times, want never", jobs, ordered.aborts)
	}
}

func TestMemoryIsReportedPerJobWithoutTheReference(t *testing.T) {
	s := startInMemory(t)
	compare := func(jobs, referenceJobs int) map[string]float64 {
		load := burst{jobs: jobs, limit: countLimit, inNameOrder: true}
		reference := burst{jobs: referenceJobs, limit: countLimit, inNameOrder: true}
		b := newFakeBenchmark(t, 5)
		s.compareBursts(b, load, reference, "x")
		return b.metrics
	}
	small := compare(10, 1)
	for name, got := range map[string]map[string]float64{"load": compare(100, 1), "reference": compare(10, 100)} {
		for _, unit := range []string{"allocs/op", "B/op"} {
			if got[unit] >= 4*small[unit] {
				t.Errorf("a larger %s gave %.0f %s, want about %.0f", name, got[unit], unit, small[unit])
			}
		}
	}
}

package bench_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/job"
)

const (
	// Each job of a burst acquires from 1 to maxLocksPerJob of burstLocks locks.
	burstLocks     = 6
	maxLocksPerJob = 3

	smallBurst = 1000
	largeBurst = 4000
)

// BenchmarkDeadlocks starts a burst of jobs at once. They do no work, and acquire their locks in
// random order, so they keep deadlocking. An op is a whole job.
//
// Each burst takes turns with a reference, so that a change in the speed of the machine affects
// both. The small burst is compared with the same jobs in name order, which cannot deadlock, and
// the large burst with the small one.
func BenchmarkDeadlocks(b *testing.B) {
	tests := []struct {
		load, reference burst
		unit            string
	}{
		{burst{jobs: smallBurst}, burst{jobs: smallBurst, inNameOrder: true}, "x-name-order"},
		{burst{jobs: largeBurst}, burst{jobs: smallBurst}, fmt.Sprintf("x-%d-jobs", smallBurst)},
	}
	for _, test := range tests {
		b.Run(fmt.Sprint("jobs=", test.load.jobs), func(b *testing.B) {
			var load, reference burstTotals
			for seed := uint64(0); b.Loop(); seed++ {
				test.load.run(b, seed, &load)
				test.reference.run(b, seed, &reference)
			}
			b.ReportMetric(load.nsPerJob(), "ns/op")
			b.ReportMetric(float64(load.calls.Load())/float64(load.jobs), "calls/op")
			b.ReportMetric(load.nsPerJob()/reference.nsPerJob(), test.unit)
		})
	}
}

func TestBurstsFinish(t *testing.T) {
	const jobs = 100
	var random, ordered burstTotals
	burst{jobs: jobs}.run(t, 0, &random)
	burst{jobs: jobs, inNameOrder: true}.run(t, 0, &ordered)
	if calls := ordered.calls.Load(); calls != jobs {
		t.Errorf("%d jobs in name order took %d calls, want no repetition", jobs, calls)
	}
}

// A burst is a number of jobs that start together.
type burst struct {
	jobs        int
	inNameOrder bool
}

// burstTotals adds up the runs of a burst.
type burstTotals struct {
	jobs    int
	calls   atomic.Int64 // of the jobs' functions, which are repeated after a deadlock
	elapsed time.Duration
}

func (t *burstTotals) nsPerJob() float64 { return float64(t.elapsed) / float64(t.jobs) }

// run runs the burst on a new engine, and fails unless every job succeeds. The seed determines
// which locks each job acquires.
func (b burst) run(tb testing.TB, seed uint64, totals *burstTotals) {
	system := newSystem(tb)
	c := startEngine(tb, system, actors.Config{}).Client()
	tasks := b.tasks(seed, &totals.calls)
	results := make(chan error, len(tasks))

	start := time.Now()
	system.Root.Spawn(actor.PropsFromFunc(func(ctx actor.Context) {
		switch msg := ctx.Message().(type) {
		case *actor.Started:
			for _, task := range tasks {
				ctx.Spawn(actor.PropsFromProducer(job.Run(c, task)))
			}
		case *job.Done:
			results <- msg.Err
		}
	}))
	var errs []error
	for range tasks {
		errs = append(errs, <-results)
	}
	totals.elapsed += time.Since(start)
	totals.jobs += len(tasks)
	if err := errors.Join(errs...); err != nil {
		tb.Fatal(err)
	}
}

func (b burst) tasks(seed uint64, calls *atomic.Int64) []job.Task {
	random := rand.New(rand.NewPCG(seed, 0))
	tasks := make([]job.Task, b.jobs)
	for i := range tasks {
		locks := random.Perm(burstLocks)[:1+random.IntN(maxLocksPerJob)]
		if b.inNameOrder {
			slices.Sort(locks)
		}
		tasks[i].Name = fmt.Sprint("job-", i)
		tasks[i].Func = func(ctx context.Context, g *client.Group) error {
			calls.Add(1)
			for _, lock := range locks {
				if _, err := g.Acquire(ctx, fmt.Sprint("lock-", lock)); err != nil {
					return err
				}
			}
			return nil
		}
	}
	return tasks
}

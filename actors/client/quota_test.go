package client_test

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/testutil/logtest"
	"github.com/leasekeeper/lkactor/actors/testutil/systemtest"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// withQuota runs a test on a fake clock, with a client whose requests take 1 ms and are counted.
func withQuota(t *testing.T, quota actors.Quota, test func(t *testing.T, c *client.Client, requests *atomic.Int64)) {
	synctest.Test(t, func(t *testing.T) {
		engine := startEngineOn(t, systemtest.New(t), actors.Config{Quota: quota})
		var requests atomic.Int64
		c := newClient(t, func(ctx context.Context, req *pb.Request) (*pb.Response, error) {
			requests.Add(1)
			if !sleep(ctx, time.Millisecond) {
				return nil, ctx.Err()
			}
			return engine.Transport().RoundTrip(ctx, req)
		})
		test(t, c, &requests)
	})
}

func workFor(d time.Duration) func(context.Context, *client.Group) error {
	return func(context.Context, *client.Group) error {
		time.Sleep(d)
		return nil
	}
}

// manyLocks returns n claims with names that begin with prefix.
func manyLocks(prefix any, n int) (locks []client.Claim) {
	for i := range n {
		locks = append(locks, client.Lock(fmt.Sprint(prefix, "/", i)))
	}
	return locks
}

// fullQuotas each leave room for two sessions with two locks.
var fullQuotas = map[string]actors.Quota{"sessions": {Sessions: 2}, "leases": {Leases: 4}}

func TestBurstWithinTheQuotasLogsNothing(t *testing.T) {
	withQuota(t, actors.Quota{}, func(t *testing.T, c *client.Client, _ *atomic.Int64) {
		var log logtest.Buffer
		job := client.Job{
			Locks:  []client.Claim{client.Lock("pool", client.Limit(16))},
			Logger: slog.New(slog.NewTextHandler(&log, nil)),
		}
		var wg sync.WaitGroup
		for range 1000 {
			wg.Go(func() {
				_, err := c.Run(t.Context(), job, workFor(100*time.Millisecond))
				wantError(t, err, nil)
			})
		}
		time.Sleep(time.Second)
		if c.Backlog() == 0 {
			t.Error("the client holds back no job")
		}
		wg.Wait()
		synctest.Wait()
		wantEqual(t, "the log", log.String(), "")
	})
}

func TestBurstWaitsForAQuota(t *testing.T) {
	for name, quota := range map[string]actors.Quota{"sessions": {Sessions: 50}, "leases": {Leases: 100}} {
		t.Run(name, func(t *testing.T) {
			withQuota(t, quota, func(t *testing.T, c *client.Client, requests *atomic.Int64) {
				const jobs = 1000
				var log logtest.Buffer
				logger := slog.New(slog.NewTextHandler(&log, nil))
				var wg sync.WaitGroup
				for i := range jobs {
					wg.Go(func() {
						job := client.Job{Locks: manyLocks(i, 2), Logger: logger}
						_, err := c.Run(t.Context(), job, workFor(time.Second))
						wantError(t, err, nil)
					})
				}
				wantBetween(t, "the time for 20 rounds", elapsed(wg.Wait), 20*time.Second, 22*time.Second)
				// A job needs three requests, and a refused attempt up to four.
				wantAtMost(t, "requests", int(requests.Load()), (3+2*4)*jobs)
				wantEqual(t, "warnings", strings.Count(log.String(), "a quota is full"), 1)
				wantEqual(t, "advice", strings.Count(log.String(), "raise quota."+name), 1)
				wantEqual(t, "mentions of why", strings.Count(log.String(), "run 'lkactor why'"), 1)
			})
		})
	}
}

func TestRefusedJobsDoNotFloodTheService(t *testing.T) {
	withQuota(t, actors.Quota{Sessions: 1}, func(t *testing.T, c *client.Client, requests *atomic.Int64) {
		other := open(t, c, "not a job, so the client must find out that it has ended")
		var results []<-chan error
		for i := range 1000 {
			results = append(results, startRun(t.Context(), c, client.Job{Locks: manyLocks(i, 1)}))
		}
		time.Sleep(time.Minute)
		requests.Store(0)
		time.Sleep(time.Minute)
		const keepAlives, probes = 13, 13
		wantAtMost(t, "requests in a minute", int(requests.Load()), keepAlives+probes)
		check(t, other.Close())
		for _, result := range results {
			check(t, <-result)
		}
	})
}

// The session could use up the room that an older job is waiting for.
func TestRefusedJobClosesItsSession(t *testing.T) {
	withQuota(t, actors.Quota{Leases: 1}, func(t *testing.T, c *client.Client, _ *atomic.Int64) {
		startWork(t, c, claims("a")...)
		ctx, cancel := context.WithCancel(timeout(t, time.Second))
		defer cancel()
		onLimit := func(error) {
			wantEqual(t, "sessions", countSessions(t, c), 1)
			cancel()
		}
		_, err := c.Run(ctx, client.Job{Locks: claims("b"), OnLimit: onLimit}, noWork)
		wantError(t, err, context.Canceled)
	})
}

func TestWideJobGetsInBeforeYoungerOnes(t *testing.T) {
	withQuota(t, actors.Quota{Leases: 20}, func(t *testing.T, c *client.Client, _ *atomic.Int64) {
		var wg sync.WaitGroup
		start := func(name, locks int) {
			wg.Go(func() { wantError(t, run(t.Context(), c, manyLocks(name, locks), workFor(time.Second)), nil) })
		}
		for i := range 400 {
			if i == 40 {
				wg.Go(func() {
					_, err := c.Run(t.Context(), client.Job{Locks: manyLocks("wide", 20), Wait: 3 * time.Second}, noWork)
					wantError(t, err, nil)
				})
			}
			start(i, 1)
			time.Sleep(40 * time.Millisecond)
		}
		wg.Wait()
	})
}

func TestJobsForOneLockKeepTheirOrderAtAQuota(t *testing.T) {
	for name, quota := range fullQuotas {
		t.Run(name, func(t *testing.T) {
			withQuota(t, quota, func(t *testing.T, c *client.Client, _ *atomic.Int64) {
				_, finish := startWork(t, c, claims("L")...)
				await := startInOrder(t, c, "L", 50)
				time.Sleep(time.Minute)
				check(t, finish())
				wantBetween(t, "the time for all jobs", elapsed(await), 0, time.Second)
			})
		})
	}
}

func TestOutcomesAtAFullQuota(t *testing.T) {
	for name, quota := range fullQuotas {
		t.Run(name, func(t *testing.T) {
			withQuota(t, quota, func(t *testing.T, c *client.Client, _ *atomic.Int64) {
				startWork(t, c, claims("a b")...)
				startWork(t, c, claims("c d")...)

				// The second job never reaches the service.
				var refusals atomic.Int32
				first := startRun(t.Context(), c, client.Job{
					Locks: claims("x"), Wait: time.Hour, OnLimit: func(error) { refusals.Add(1) },
				})
				time.Sleep(time.Minute)
				second := startRun(t.Context(), c, client.Job{Locks: claims("y"), Wait: time.Minute})

				wantBetween(t, "the time for NoWait", elapsed(func() {
					wantError(t, run(t.Context(), c, claims("z", client.NoWait()), noWork), client.ErrLimitExceeded)
				}), 0, 10*time.Millisecond)
				for _, err := range []error{<-second, <-first} {
					wantError(t, err, context.DeadlineExceeded, client.ErrLimitExceeded)
					wantOtherError(t, err, client.ErrLocked)
					wantMessage(t, err, "fill the "+name+" quota")
				}
				wantEqual(t, "OnLimit was called", refusals.Load() > 0, true)

				stopped := startRun(t.Context(), c, client.Job{Locks: claims("x")})
				time.Sleep(time.Minute)
				_ = c.Close() // the running jobs do not stop
				wantError(t, <-stopped, client.ErrClosed)
			})
		})
	}
}

func TestJobsThatCannotWaitForAQuotaFailAtOnce(t *testing.T) {
	withQuota(t, actors.Quota{Leases: 2}, func(t *testing.T, c *client.Client, _ *atomic.Int64) {
		startWork(t, c, claims("a")...)
		discover := func(ctx context.Context, g *client.Group) error {
			_, err := g.Acquire(ctx, "c")
			return err
		}
		wantBetween(t, "the time for both", elapsed(func() {
			wantError(t, run(t.Context(), c, claims("x y z"), noWork), client.ErrLimitExceeded)
			wantError(t, run(t.Context(), c, claims("b"), discover), client.ErrLimitExceeded)
		}), 0, 20*time.Millisecond)
	})
}

func TestNestedJobGivesUpOnAQuotaThatItsCallersWaitersFill(t *testing.T) {
	withQuota(t, actors.Quota{Sessions: 3}, func(t *testing.T, c *client.Client, _ *atomic.Int64) {
		g, finish := startWork(t, c, claims("parent")...)
		await := startInOrder(t, c, "parent", 10)
		time.Sleep(time.Hour)
		var children []<-chan error
		for _, lock := range []string{"a", "a", "b"} {
			children = append(children, startRun(g.Context(), c, client.Job{Locks: claims(lock)}))
		}
		wantBetween(t, "the children's wait", elapsed(func() {
			for _, child := range children {
				err := <-child
				wantError(t, err, client.ErrLimitExceeded)
				wantMessage(t, err, "nested.*sessions quota")
			}
		}), time.Minute, time.Minute+time.Second)
		check(t, finish())
		await()
	})
}

func TestNestedJobsWaitForAQuotaWhileJobsEnd(t *testing.T) {
	withQuota(t, actors.Quota{Sessions: 3}, func(t *testing.T, c *client.Client, _ *atomic.Int64) {
		// Each job runs a child, which gets in although older jobs are waiting.
		g, _ := startWork(t, c, claims("leader")...)
		var wg sync.WaitGroup
		for i := range 10 {
			wg.Go(func() {
				wantError(t, run(g.Context(), c, manyLocks(i, 1), func(ctx context.Context, _ *client.Group) error {
					time.Sleep(time.Duration(5+i) * time.Second)
					if i > 0 {
						return workFor(40*time.Second)(ctx, nil)
					}
					result, err := c.Run(ctx, client.Job{Locks: claims("child")}, noWork)
					wantBetween(t, "the child's wait", result.Waited, 0, 45*time.Second)
					return err
				}), nil)
			})
			time.Sleep(10 * time.Millisecond)
		}
		wg.Wait()
	})
}

func TestNestedJobThatCannotFitDoesNotFailThoseBehindIt(t *testing.T) {
	withQuota(t, actors.Quota{Leases: 20}, func(t *testing.T, c *client.Client, _ *atomic.Int64) {
		g, _ := startWork(t, c, claims("leader")...)
		wide := startRun(g.Context(), c, client.Job{Locks: manyLocks("wide", 20)})
		time.Sleep(10 * time.Millisecond)
		var narrow []<-chan error
		for i := range 50 {
			narrow = append(narrow, startRun(g.Context(), c, client.Job{Locks: manyLocks(i/2, 1)}))
		}
		time.Sleep(30 * time.Second)
		check(t, run(t.Context(), c, claims("periodic", client.NoWait()), noWork)) // this is no progress
		wantBetween(t, "the wide job's further wait", elapsed(func() {
			wantError(t, <-wide, client.ErrLimitExceeded)
		}), 29*time.Second, 31*time.Second)
		wantBetween(t, "the others' further wait", elapsed(func() {
			for _, result := range narrow {
				check(t, <-result)
			}
		}), 0, time.Second)
	})
}

func TestJobsThatNeverBeginAreNoProgress(t *testing.T) {
	withQuota(t, actors.Quota{Leases: 2}, func(t *testing.T, c *client.Client, _ *atomic.Int64) {
		g, _ := startWork(t, c, claims("a b")...)
		startRun(t.Context(), c, client.Job{Locks: claims("c")}) // the child is behind it
		time.Sleep(time.Second)
		child := startRun(g.Context(), c, client.Job{Locks: claims("c"), Wait: 2 * time.Minute})
		for range 4 {
			time.Sleep(29 * time.Second)
			wantError(t, run(t.Context(), c, claims("d", client.NoWait()), noWork), client.ErrLimitExceeded)
		}
		wantMessage(t, <-child, "nested.*leases quota")
	})
}

func TestSkippedJobsSpeedUpAfterARefusal(t *testing.T) {
	withQuota(t, actors.Quota{Leases: 300}, func(t *testing.T, c *client.Client, _ *atomic.Int64) {
		locks := []client.Claim{client.Lock("a", client.Once("v")), client.Lock("b")}
		check(t, run(t.Context(), c, locks, noWork))
		_, finish := startWork(t, c, manyLocks("full", 300)...)
		var results []<-chan error
		for range 500 {
			results = append(results, startRun(t.Context(), c, client.Job{Locks: locks}))
		}
		time.Sleep(time.Second)
		check(t, finish())
		wantBetween(t, "the time for all jobs", elapsed(func() {
			for _, result := range results {
				check(t, <-result)
			}
		}), 0, 400*time.Millisecond)
	})
}

func TestOutageAfterARefusalIsNoFullQuota(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		engine := startEngineOn(t, systemtest.New(t), actors.Config{Quota: actors.Quota{Sessions: 1}})
		link, c := newLink(t, transportOf(engine))
		open(t, c, "other")
		refused := startRun(t.Context(), c, client.Job{Wait: time.Minute})
		link.dropRequests.Store(true)
		behind := startRun(t.Context(), c, client.Job{Wait: 30 * time.Second})
		for _, err := range []error{<-behind, <-refused} {
			wantError(t, err, context.DeadlineExceeded)
			wantOtherError(t, err, client.ErrLimitExceeded)
		}
	})
}

func TestFullQuotaIsNoConflictEvenIfTheLockWasBusy(t *testing.T) {
	withQuota(t, actors.Quota{Sessions: 2}, func(t *testing.T, c *client.Client, _ *atomic.Int64) {
		startWork(t, c, claims("L")...)
		var results []<-chan error
		for i := range 3 {
			results = append(results, startRun(t.Context(), c, client.Job{
				Locks: claims("L"), Wait: time.Duration(5-i) * time.Second,
			}))
		}
		wantError(t, <-results[0], client.ErrLocked)
		for _, result := range results[1:] {
			err := <-result
			wantError(t, err, client.ErrLimitExceeded)
			wantOtherError(t, err, client.ErrLocked)
		}
	})
}

func TestEveryJobThatTimesOutAtAQuotaNamesIt(t *testing.T) {
	withQuota(t, actors.Quota{Sessions: 1}, func(t *testing.T, c *client.Client, _ *atomic.Int64) {
		open(t, c, "other")
		var results []<-chan error
		for i := range 600 {
			results = append(results, startRun(t.Context(), c, client.Job{Locks: manyLocks(i, 1), Wait: time.Second}))
			time.Sleep(time.Microsecond)
		}
		for _, result := range results {
			wantError(t, <-result, client.ErrLimitExceeded)
		}
	})
}

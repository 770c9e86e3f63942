package client_test

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/testutil/logtest"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// backlogJobs is well above the number of jobs that a client lets wait in the service.
const backlogJobs = 2500

// startBacklog starts backlogJobs jobs without work. It returns a function that waits for them, and
// checks their errors.
func startBacklog(t *testing.T, c func() *client.Client, locks func(i int) string) (await func(want error)) {
	results := make(chan error, backlogJobs)
	for i := range backlogJobs {
		go func() { results <- run(t.Context(), c(), claims(locks(i)), noWork) }()
		time.Sleep(time.Nanosecond) // so that the jobs start in order
	}
	return func(want error) {
		for range backlogJobs {
			wantError(t, <-results, want)
		}
	}
}

func countSessions(t *testing.T, c *client.Client) (n int) {
	for _, err := range c.Sessions(t.Context(), "") {
		check(t, err)
		n++
	}
	return n
}

func wantAtMost(t *testing.T, what string, got, limit int) {
	t.Helper()
	if got > limit {
		t.Errorf("%s = %d, want at most %d", what, got, limit)
	}
}

func TestBacklogCostsABoundedNumberOfRequests(t *testing.T) {
	for _, queues := range []int{1, 200} {
		inBubble(t, func(t *testing.T, engine *actors.Engine, direct *client.Client) {
			holder := open(t, direct, "holder")
			for i := range queues {
				acquire(t, holder, fmt.Sprint("z", i))
			}
			var requests atomic.Int64
			c := intercept(t, engine, func(_ *pb.Request, forward func() *pb.Response) *pb.Response {
				requests.Add(1)
				time.Sleep(time.Millisecond)
				return forward()
			})
			await := startBacklog(t, func() *client.Client { return c },
				func(i int) string { return fmt.Sprint(i, " z", i%queues) })
			wantEqual(t, "opens before the first response", requests.Load(), 128)
			wantBetween(t, "time for an urgent open", elapsed(func() { open(t, c, "urgent") }), 0, 2*time.Millisecond)

			time.Sleep(3 * time.Second)
			requests.Store(0)
			time.Sleep(5 * time.Second)
			const sessions = 1800
			wantAtMost(t, "sessions", countSessions(t, direct), sessions)
			wantAtMost(t, "requests in one keepalive interval", int(requests.Swap(0)), 2*sessions)

			check(t, holder.Close())
			await(nil)
			wantAtMost(t, "requests until all jobs have run", int(requests.Load()), 5*backlogJobs)
			wantEqual(t, "locks that the backlog remembers", c.NumLines(), 0)
		})
	}
}

func TestJobsKeepTheirOutcomesDuringABacklog(t *testing.T) {
	inBubble(t, func(t *testing.T, engine *actors.Engine, c *client.Client) {
		holder := open(t, c, "holder")
		held := acquire(t, holder, "L")
		await := startBacklog(t, func() *client.Client { return c }, func(int) string { return "L" })
		attempts := func(ctx context.Context, job client.Job, want ...error) int {
			t.Helper()
			job.Wait = 100 * time.Millisecond
			result, err := c.Run(ctx, job, noWork)
			wantError(t, err, want...)
			return result.Attempts
		}
		ctx, plain := t.Context(), client.Job{Locks: claims("L")}
		wantEqual(t, "attempts in the process", attempts(ctx, plain, client.ErrLocked, context.DeadlineExceeded), 0)
		wantEqual(t, "with another lock", attempts(ctx, client.Job{Locks: claims("M")}, nil), 1)
		wantEqual(t, "nested", attempts(held.Context(), plain, client.ErrAlreadyHeld), 1)
		for _, option := range []client.Option{client.NoWait(), client.MaxQueue(1), client.Latest(1)} {
			wantEqual(t, "with an option", attempts(ctx, client.Job{Locks: claims("L", option)}, client.ErrLocked), 1)
		}

		ctx, cancel := context.WithCancel(ctx)
		result := startRun(ctx, c, plain)
		cancel()
		err := <-result
		wantError(t, err, context.Canceled)
		wantOtherError(t, err, client.ErrLocked)

		holder.Detach() // keeps the lock from passing on
		startSlowJob(t, c, defaultTTL, time.Second)
		check(t, c.Close())
		await(client.ErrClosed)
		wantEqual(t, "sessions after Close", countSessions(t, engine.Client()), 1)
		wantEqual(t, "locks that the backlog remembers", c.NumLines(), 0)
	})
}

func TestJobInTheProcessTellsAnOutageFromABusyLock(t *testing.T) {
	inBubble(t, func(t *testing.T, engine *actors.Engine, direct *client.Client) {
		acquire(t, open(t, direct, "holder"), "L")
		var down atomic.Bool
		c := client.New(transportFunc(func(ctx context.Context, req *pb.Request) (*pb.Response, error) {
			if down.Load() {
				<-ctx.Done()
				return nil, ctx.Err()
			}
			return engine.Transport().RoundTrip(ctx, req)
		}))
		defer c.Close()
		startBacklog(t, func() *client.Client { return c }, func(int) string { return "L" })
		wait := func() error { return run(timeout(t, 16*time.Second), c, claims("L"), noWork) }
		wantError(t, wait(), client.ErrLocked)
		down.Store(true)
		wantOtherError(t, wait(), client.ErrLocked)
	})
}

func TestJobsBehindAStuckLockReachTheServiceOnceTheBacklogIsOver(t *testing.T) {
	inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
		holder := open(t, c, "holder")
		busy := acquire(t, holder, "busy")
		acquire(t, holder, "stuck")
		await := startBacklog(t, func() *client.Client { return c }, func(int) string { return "busy" })
		for range 50 {
			startRun(t.Context(), c, client.Job{Locks: claims("stuck")})
		}
		check(t, busy.Release(t.Context()))
		await(nil)
		synctest.Wait()
		wantEqual(t, "sessions", countSessions(t, c), 1+50)
	})
}

// Each lock is crowded all the time, because every job that ends is followed by another.
func TestJobWithTwoCrowdedLocksDoesNotStarveInTheProcess(t *testing.T) {
	inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
		for i := range 1200 {
			inBackground(func() (err error) {
				for err == nil {
					err = c.WithLock(t.Context(), fmt.Sprint(i%2), func(context.Context, *client.Lease) error {
						time.Sleep(time.Millisecond)
						return nil
					})
				}
				return err
			})
		}
		check(t, <-startRun(t.Context(), c, client.Job{Locks: claims("0 1"), Wait: 5 * time.Second}))
	})
}

func TestClientsOfAnEngineShareTheirBacklogAndTheirLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		outlastDeadLetters(t)
		var log logtest.Buffer
		engine := startEngineOn(t, newSystem(), actors.Config{Logger: slog.New(slog.NewTextHandler(&log, nil))})
		holder := engine.Client()
		acquire(t, open(t, holder, "holder"), "L")
		await := startBacklog(t, engine.Client, func(int) string { return "L" })
		time.Sleep(4 * time.Second)
		wantEqual(t, "sessions", countSessions(t, holder), 1+1024)
		check(t, holder.Close()) // the other clients stay open
		await(nil)

		wantEqual(t, "lines about the backlog", strings.Count(log.String(), "wait in this process"), 1)
		wantAtMost(t, "lines", strings.Count(log.String(), "\n"), 100)
	})
}

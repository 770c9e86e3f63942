package client_test

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/admin"
	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/testutil/logtest"
	"github.com/leasekeeper/lkactor/actors/testutil/systemtest"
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
	for _, err := range admin.New(c).Sessions(t.Context(), "") {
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
			wantEqual(t, "locks that the backlog remembers", c.NumBacklogLocks(), 0)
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
		wantEqual(t, "locks that the backlog remembers", c.NumBacklogLocks(), 0)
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
		// A poll may return 5 s into the outage, and counts as current for 15 s.
		wait := func() error { return run(timeout(t, 21*time.Second), c, claims("L"), noWork) }
		wantError(t, wait(), client.ErrLocked)
		down.Store(true)
		wantOtherError(t, wait(), client.ErrLocked)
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
		var log logtest.Buffer
		engine := startEngineOn(t, systemtest.New(t), actors.Config{Logger: slog.New(slog.NewTextHandler(&log, nil))})
		holder := engine.Client()
		acquire(t, open(t, holder, "holder"), "L")
		await := startBacklog(t, engine.Client, func(int) string { return "L" })
		time.Sleep(4 * time.Second)
		wantEqual(t, "sessions", countSessions(t, holder), 1+256)
		wantEqual(t, "backlog", holder.Backlog(), backlogJobs-256)
		check(t, holder.Close()) // the other clients stay open
		await(nil)
		wantEqual(t, "backlog", holder.Backlog(), 0)

		wantEqual(t, "lines about the backlog", strings.Count(log.String(), "wait in this process"), 0)
		wantAtMost(t, "lines", strings.Count(log.String(), "\n"), 100)
	})
}

// slowClient returns a client whose requests take a random time of up to 20 ms to arrive.
func slowClient(t *testing.T, engine *actors.Engine) *client.Client {
	return intercept(t, engine, func(_ *pb.Request, forward func() *pb.Response) *pb.Response {
		time.Sleep(1 + rand.N(20*time.Millisecond))
		return forward()
	})
}

// startInOrder starts n jobs for a lock, one every millisecond. It returns a function that waits
// for them, and checks that they have run in that order.
func startInOrder(t *testing.T, c *client.Client, lock string, n int) (await func()) {
	ran := make(chan int, n)
	var jobs sync.WaitGroup
	for i := range n {
		jobs.Go(func() {
			wantError(t, run(t.Context(), c, claims(lock), func(context.Context, *client.Group) error {
				ran <- i
				return nil
			}), nil)
		})
		time.Sleep(time.Millisecond)
	}
	return func() {
		t.Helper()
		jobs.Wait()
		for i := range len(ran) {
			wantEqual(t, "the next job", <-ran, i)
		}
	}
}

func TestJobsForOneLockRunInTheirOrderOfArrival(t *testing.T) {
	for name, test := range map[string]struct{ jobs, others int }{
		"few":                      {jobs: 50},
		"more than are let in":     {jobs: 900},
		"beside another's backlog": {jobs: 50, others: 1600},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, engine *actors.Engine, direct *client.Client) {
				c := slowClient(t, engine)
				holder := open(t, direct, "holder")
				acquire(t, holder, "account")
				for i := range test.others {
					acquire(t, holder, fmt.Sprint(i))
					startRun(t.Context(), c, client.Job{Locks: claims(fmt.Sprint(i))})
				}
				await := startInOrder(t, c, "account", test.jobs)
				time.Sleep(time.Duration(test.jobs) * 20 * time.Millisecond)
				check(t, holder.Close())
				await()
			})
		})
	}
}

func TestJobThatStartsOverKeepsItsAge(t *testing.T) {
	inBubble(t, func(t *testing.T, engine *actors.Engine, direct *client.Client) {
		holder := open(t, direct, "holder")
		acquire(t, holder, "L")
		c := slowClient(t, engine)
		result := startRun(t.Context(), c, client.Job{Name: "oldest", Locks: claims("L")})
		time.Sleep(time.Second)
		const younger = 100 // they need about two seconds to reach the service
		for range younger {
			startRun(t.Context(), c, client.Job{Locks: claims("L")})
		}
		oldest := func() (id string, position int) {
			lock, err := admin.New(direct).GetLock(t.Context(), "L")
			check(t, err)
			position = slices.IndexFunc(lock.Waiters, func(w *pb.Waiter) bool { return w.Session.Name == "oldest" })
			if position < 0 {
				t.Fatal("the job is not among the first waiters")
			}
			return lock.Waiters[position].Session.Id, position
		}
		id, _ := oldest()
		_, err := direct.Do(t.Context(), &pb.Request{Op: &pb.Request_CloseSession{
			CloseSession: &pb.CloseSessionRequest{SessionId: id},
		}})
		check(t, err)
		time.Sleep(5 * time.Second)
		_, position := oldest()
		wantAtMost(t, "its position", position, younger/2)
		check(t, holder.Close())
		check(t, <-result)
	})
}

func TestJobsThatTimeOutTogetherLeaveNothingBehind(t *testing.T) {
	inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
		holder := open(t, c, "holder")
		acquire(t, holder, "L")
		// Each job that gives up admits another, whose own time is up at the same instant.
		var results []<-chan error
		for range 1200 {
			results = append(results, startRun(t.Context(), c, client.Job{Locks: claims("L"), Wait: time.Second}))
		}
		for _, result := range results {
			wantError(t, <-result, client.ErrLocked)
		}
		wantEqual(t, "locks that the backlog remembers", c.NumBacklogLocks(), 0)
		check(t, holder.Close())
		check(t, run(t.Context(), c, claims("L"), noWork))
	})
}

func TestJobsUnderALeaderLockGetTheBacklog(t *testing.T) {
	inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
		holder := open(t, c, "holder")
		acquire(t, holder, "table")
		g, finish := startWork(t, c, client.Lock("leader"), client.Lock("config", client.Shared()))
		var results []<-chan error
		start := func(ctx context.Context, locks ...client.Claim) {
			for range 900 {
				results = append(results, startRun(ctx, c, client.Job{Locks: locks}))
			}
			synctest.Wait()
		}
		start(g.Context(), client.Lock("table"))
		wantEqual(t, "sessions", countSessions(t, c), 2+256)

		// Older jobs wait for the leader's locks, and must not keep its own jobs from learning
		// that.
		start(t.Context(), client.Lock("leader"))
		start(t.Context(), client.Lock("config"))
		for _, locks := range [][]client.Claim{claims("leader"), claims("leader table"), claims("config", client.Shared())} {
			job := client.Job{Locks: locks, Wait: time.Second}
			wantError(t, <-startRun(g.Context(), c, job), client.ErrAlreadyHeld)
		}

		check(t, holder.Close())
		for _, result := range results[:900] {
			check(t, <-result)
		}
		check(t, finish())
	})
}

func TestTimeoutBehindShortJobsIsAConflict(t *testing.T) {
	inBubble(t, func(t *testing.T, engine *actors.Engine, _ *client.Client) {
		c := intercept(t, engine, func(_ *pb.Request, forward func() *pb.Response) *pb.Response {
			time.Sleep(10 * time.Millisecond)
			return forward()
		})
		var last <-chan error
		for range 100 {
			last = startRun(t.Context(), c, client.Job{Locks: claims("L"), Wait: 500 * time.Millisecond})
		}
		wantError(t, <-last, client.ErrLocked)
	})
}

func TestJobsThatExpireInAnOutageStayAheadOfThoseInTheProcess(t *testing.T) {
	inBubble(t, func(t *testing.T, engine *actors.Engine, direct *client.Client) {
		holder := open(t, direct, "holder")
		acquire(t, holder, "L")
		link, c := newLink(t, transportOf(engine))
		const inService, jobs = 256, 278
		ran := make(chan int, jobs)
		for i := range jobs {
			inBackground(func() error {
				return run(t.Context(), c, claims("L"), func(context.Context, *client.Group) error {
					ran <- i
					return nil
				})
			})
			synctest.Wait()
		}
		link.dropRequests.Store(true)
		time.Sleep(21 * time.Second)
		link.dropRequests.Store(false)
		time.Sleep(15 * time.Second)
		check(t, holder.Close())
		for range inService {
			wantAtMost(t, "the next job", <-ran, inService-1)
		}
	})
}

func TestJobThatStartsOverRemembersTheBusyLock(t *testing.T) {
	withSpy(t, func(t *testing.T, spy *spy, c *client.Client) {
		acquire(t, open(t, c, "holder"), "L")
		result := startRun(t.Context(), spy.client, client.Job{Locks: claims("L"), Wait: 3 * time.Second})
		polls, _ := spy.sent("acquire")

		// The time is up before the job has a new session, and the backlog knows of no obstacle.
		spy.on("open_session", loseRequest)
		_, err := c.Do(t.Context(), &pb.Request{Op: &pb.Request_CloseSession{
			CloseSession: &pb.CloseSessionRequest{SessionId: polls[0].GetAcquire().SessionId},
		}})
		check(t, err)
		wantError(t, <-result, client.ErrLocked, context.DeadlineExceeded)
	})
}

// A crawler submits its pages site by site. The jobs for a site that wait for the pool together
// move to the site's queue when the first is granted, and must not keep others from the pool.
func TestJobsThatShareAnExclusiveLockLeaveNoPoolIdle(t *testing.T) {
	const sites, pages, slots = 700, 4, 35
	const work, minHold = time.Second, 30 * time.Second
	synctest.Test(t, func(t *testing.T) {
		c := newClient(t, transportOf(startEngineOn(t, systemtest.New(t), actors.Config{Inline: true})).RoundTrip)
		began := time.Now()
		var wg sync.WaitGroup
		for i := range sites * pages {
			locks := []client.Claim{
				client.Lock(fmt.Sprint("site/", i/pages), client.MinHold(minHold)),
				client.Lock("pool", client.Limit(slots)),
			}
			wg.Go(func() {
				err := run(t.Context(), c, locks, func(context.Context, *client.Group) error {
					time.Sleep(work)
					return nil
				})
				if err != nil {
					t.Error(err)
				}
			})
			synctest.Wait()
		}
		wg.Wait()
		ideal := sites*work/slots + (pages-1)*minHold
		wantBetween(t, "total time", time.Since(began), ideal, ideal*6/5)
		wantEqual(t, "locks in the backlog", c.NumBacklogLocks(), 0)
	})
}

package client_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// startRun runs a job without work in the background, and returns once the bubble is idle.
func startRun(ctx context.Context, c *client.Client, job client.Job) <-chan error {
	return inBackground(func() error {
		_, err := c.Run(ctx, job, noWork)
		return err
	})
}

func TestJobYieldsUnlessItMustKeepItsOrder(t *testing.T) {
	for name, test := range map[string]struct {
		option    client.Option
		keepOrder bool
		holder    string
	}{
		"default":   {},
		"MinHold":   {option: client.MinHold(time.Hour)},
		"Once":      {option: client.Once("v")},
		"KeepOrder": {keepOrder: true, holder: "job"},
		"NoWait":    {option: client.NoWait(), holder: "job"},
		"MaxQueue":  {option: client.MaxQueue(1), holder: "job"},
		"Latest":    {option: client.Latest(1), holder: "job"},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
				b := acquire(t, open(t, c, "other"), "B")
				locks := []client.Claim{client.Lock("A", test.option), client.Lock("B")}
				result := startRun(t.Context(), c, client.Job{Name: "job", Locks: locks, KeepOrder: test.keepOrder})
				time.Sleep(900 * time.Millisecond)
				wantLock(t, c, "A", "job")
				time.Sleep(1100 * time.Millisecond)
				wantLock(t, c, "A", test.holder)
				wantLock(t, c, "B", "other <job")
				check(t, b.Release(t.Context()))
				check(t, <-result)
			})
		})
	}
}

func TestJobKeepsItsLocksInAQueueThatMovesUnlessOneHasAMinimumHold(t *testing.T) {
	for _, test := range []struct {
		option client.Option
		token  client.Token
	}{{nil, 1}, {client.ExpireAfter(time.Minute), 1}, {client.MinHold(time.Minute), 2}} {
		inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
			for range 20 {
				startAcquire(t.Context(), open(t, c, "other"), "B", client.ExpireAfter(900*time.Millisecond))
			}
			g, _ := startWork(t, c, client.Lock("A", test.option), client.Lock("B"))
			wantEqual(t, "token of A", g.Lease("A").Token(), test.token)
		})
	}
}

func TestWaitForOtherLocksDoesNotUseUpExpireAfter(t *testing.T) {
	for _, limit := range []time.Duration{500 * time.Millisecond, time.Minute} {
		for _, keepOrder := range []bool{false, true} {
			inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
				acquire(t, open(t, c, "other"), "B", client.ExpireAfter(30*time.Second))
				locks := []client.Claim{client.Lock("A", client.ExpireAfter(limit)), client.Lock("B")}
				hang := func(ctx context.Context, _ *client.Group) error {
					wantBetween(t, "time for the work", elapsed(func() { <-ctx.Done() }), limit*2/3, limit)
					return nil
				}
				result, err := c.Run(t.Context(), client.Job{Locks: locks, KeepOrder: keepOrder}, hang)
				wantError(t, err, client.ErrLeaseLost)
				wantEqual(t, "attempts", result.Attempts, 1)
			})
		}
	}
}

func TestRenewalInProgressStillCountsForTheWork(t *testing.T) {
	withSpy(t, func(t *testing.T, spy *spy, c *client.Client) {
		acquire(t, open(t, c, "other"), "B", client.ExpireAfter(time.Second))
		spy.next("renew", loseRequest)
		locks := []client.Claim{client.Lock("A", client.ExpireAfter(3*time.Second)), client.Lock("B")}
		check(t, run(t.Context(), spy.client, locks, func(context.Context, *client.Group) error {
			time.Sleep(2 * time.Second)
			return nil
		}))
	})
}

func TestJobWithExpireAfterStartsOrFailsAtAnyLatency(t *testing.T) {
	for latency := 250 * time.Millisecond; latency < 600*time.Millisecond; latency += 20 * time.Millisecond {
		inBubble(t, func(t *testing.T, engine *actors.Engine, c *client.Client) {
			acquire(t, open(t, c, "other"), "B", client.ExpireAfter(time.Minute))
			locks := []client.Claim{client.Lock("A", client.ExpireAfter(time.Second)), client.Lock("B")}
			job := client.Job{Locks: locks, KeepOrder: true, Wait: time.Hour}
			result, err := distant(t, engine, latency).Run(t.Context(), job, noWork)
			wantAtMost(t, "attempts", result.Attempts, 3)
			if !result.Started {
				wantMessage(t, err, "raise ExpireAfter")
			}
		})
	}
}

func TestJobYieldsLaterLockBeforeItWaitsForEarlierOne(t *testing.T) {
	withSpy(t, func(t *testing.T, spy *spy, c *client.Client) {
		other := open(t, c, "other")
		b := acquire(t, other, "B")
		var requests []string
		spy.on("acquire", func(ctx context.Context, req *pb.Request) (*pb.Response, error) {
			if r := req.GetAcquire(); int(r.Seq) > len(requests) {
				requests = append(requests, fmt.Sprint(r.Lock, " ", r.NoWait && r.WillWait, " ", r.Waited.AsDuration()))
			}
			return spy.engine.Transport().RoundTrip(ctx, req)
		})
		result := startRun(t.Context(), spy.client, client.Job{Name: "job", Locks: claims("A B")})
		time.Sleep(time.Minute)
		a := acquire(t, other, "A")
		check(t, b.Release(t.Context()))
		wantLock(t, c, "A", "other <job")
		wantLock(t, c, "B", "")
		time.Sleep(time.Minute)
		check(t, a.Release(t.Context()))
		check(t, <-result)

		wantEqual(t, "requests", strings.Join(requests, ", "), "A false 0s, B false 0s, A true 0s, A false 1m0s, B false 2m0s")
		wantEndings(t, c, "A CAUSE_YIELDED", "B CAUSE_RELEASED", "B CAUSE_YIELDED", "A CAUSE_RELEASED",
			"A CAUSE_SESSION_CLOSED", "B CAUSE_SESSION_CLOSED")
		wantMessage(t, errors.New(spy.log.String()), `^.*waiting for a lock.*\n.*acquired a lock.* waited=2m0s\n$`)
	})
}

func TestJobWithTwoAlwaysBusyLocksDoesNotStarve(t *testing.T) {
	inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
		for _, lock := range []string{"A", "A", "B", "B"} {
			inBackground(func() (err error) {
				for err == nil {
					err = c.WithLock(t.Context(), lock, func(ctx context.Context, _ *client.Lease) error {
						sleep(ctx, 10*time.Second)
						return nil
					})
				}
				return err
			})
		}
		result, err := c.Run(t.Context(), client.Job{Locks: claims("A B"), Wait: time.Hour}, noWork)
		check(t, err)
		wantBetween(t, "wait", result.Waited, time.Minute, 5*time.Minute)
	})
}

func TestRevocationStopsAJobThatYieldsBeforeItsNextKeepAlive(t *testing.T) {
	inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
		acquire(t, open(t, c, "other"), "B")
		result := startRun(t.Context(), c, client.Job{Locks: claims("A B"), Wait: time.Hour})
		_, err := c.Revoke(t.Context(), "A", 1, false)
		check(t, err)
		wantError(t, <-result, client.ErrRevoked)
		wantLock(t, c, "B", "other")
	})
}

func TestVictimThatLearnsOfItsRevocationFromAYieldStartsOver(t *testing.T) {
	withSpy(t, func(t *testing.T, spy *spy, c *client.Client) {
		older := open(t, c, "older")
		acquire(t, older, "B")
		spy.next("release", func(ctx context.Context, req *pb.Request) (*pb.Response, error) {
			enqueue(t, older, "A")
			return spy.engine.Transport().RoundTrip(ctx, req)
		})
		time.AfterFunc(time.Minute, func() { _ = older.Close() })
		result, err := spy.client.Run(t.Context(), client.Job{Locks: claims("A B")}, noWork)
		check(t, err)
		wantEqual(t, "attempts", result.Attempts, 2)
	})
}

func TestWaitThatEndsDuringAYieldIsAConflict(t *testing.T) {
	withSpy(t, func(t *testing.T, spy *spy, c *client.Client) {
		acquire(t, open(t, c, "other"), "B")
		spy.next("release", loseRequest)
		err := <-startRun(t.Context(), spy.client, client.Job{Locks: claims("A B"), Wait: 3 * time.Second})
		wantError(t, err, client.ErrLocked, context.DeadlineExceeded)
		wantMessage(t, err, `^acquire "B": .*held by "other"`)
		wantLock(t, c, "A", "")
	})
}

func TestJobThatIsDoneWaitsForEarlierLockOnlyToKeepItsOrder(t *testing.T) {
	inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
		job := client.Job{Locks: []client.Claim{client.Lock("0"), once("v")}, Wait: time.Minute}
		check(t, <-startRun(t.Context(), c, job))
		acquire(t, open(t, c, "other"), "0")
		check(t, <-startRun(t.Context(), c, job))
		job.KeepOrder = true
		wantError(t, <-startRun(t.Context(), c, job), client.ErrLocked)
	})
}

// unreliable returns a client whose messages are lost, delayed and repeated. It counts the yields.
func unreliable(t *testing.T, engine *actors.Engine, yields *atomic.Int64) *client.Client {
	arrives := func() bool {
		time.Sleep(rand.N(200 * time.Millisecond))
		return rand.N(100) >= 8
	}
	return intercept(t, engine, func(req *pb.Request, forward func() *pb.Response) *pb.Response {
		if req.GetRelease().GetYielded() {
			yields.Add(1)
		}
		if rand.N(4) == 0 {
			time.AfterFunc(rand.N(10*time.Second), func() { _, _ = engine.Transport().RoundTrip(t.Context(), req) })
		}
		if !arrives() {
			return nil
		}
		if resp := forward(); arrives() {
			return resp
		}
		return nil
	})
}

func TestWorkStartsWithAllLeasesAndWithoutDeadlocksOnAnUnreliableNetwork(t *testing.T) {
	inBubble(t, func(t *testing.T, engine *actors.Engine, c *client.Client) {
		var yields atomic.Int64
		remote := unreliable(t, engine, &yields)
		var jobs sync.WaitGroup
		for i := range 40 {
			job := client.Job{TTL: 2 * time.Minute, KeepOrder: i%8 == 0}
			modes := []client.Option{nil, client.Shared(), client.Limit(2), client.Once(fmt.Sprint(i))}
			locks := rand.Perm(7)
			for k, mode := range rand.Perm(len(modes))[:3] {
				job.Locks = append(job.Locks, client.Lock(fmt.Sprint(locks[k]), modes[mode]))
			}
			jobs.Go(func() {
				result, err := remote.Run(t.Context(), job, func(ctx context.Context, g *client.Group) error {
					for range 2 { // at the start, and after late duplicates have arrived
						session, _ := c.GetSession(ctx, g.Session().ID())
						wantEqual(t, "leases", len(session.GetLeases()), 3)
						for _, l := range session.GetLeases() {
							wantEqual(t, "token of "+l.Lock, g.Lease(l.Lock).Token(), client.Token(l.Token))
						}
						time.Sleep(rand.N(5 * time.Second))
					}
					return nil
				})
				wantError(t, err, nil)
				wantEqual(t, "attempts", result.Attempts, 1)
			})
		}
		jobs.Wait()
		wantEqual(t, "jobs have yielded", yields.Load() > 10, true)
		time.Sleep(time.Minute) // for the messages that are under way
	})
}

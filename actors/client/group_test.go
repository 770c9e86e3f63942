package client_test

import (
	"context"
	"fmt"
	"io"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/admin"
	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

func TestRunUsesNameOrder(t *testing.T) {
	inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
		g, finish := startWork(t, c, claims("B A B")...)
		wantEqual(t, "leases", len(g.Leases()), 2)
		wantEqual(t, "first lock", g.Leases()[0].Lock(), "A")
		_, err := admin.New(c).Revoke(t.Context(), "B", 1, false)
		check(t, err)
		<-g.Context().Done()
		wantError(t, finish(), client.ErrRevoked)
		wantLock(t, c, "A", "")
		wantLock(t, c, "B", "")
	})
}

func TestFailedRunLeavesNothing(t *testing.T) {
	inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
		acquire(t, open(t, c, "other"), "B")
		for want, opt := range map[error]client.Option{
			client.ErrLocked:         client.NoWait(),
			context.DeadlineExceeded: client.ExpireAfter(time.Second),
		} {
			err := run(timeout(t, time.Minute), c, claims("A B", opt, client.MinHold(time.Hour)), nil)
			wantError(t, err, want)
			wantLock(t, c, "A", "")
			wantLock(t, c, "B", "other")
		}
	})
}

func TestRunRetriesVictim(t *testing.T) {
	inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
		var attempts [2]int
		var wg sync.WaitGroup
		for i, locks := range [][]string{{"A", "B"}, {"B", "A"}} {
			synctest.Wait() // so that the second job is the younger one
			wg.Go(func() {
				err := run(t.Context(), c, nil, func(ctx context.Context, g *client.Group) error {
					attempts[i]++
					for _, lock := range locks {
						if _, err := g.Acquire(ctx, lock); err != nil {
							return err
						}
						time.Sleep(time.Second)
					}
					return nil
				})
				wantError(t, err, nil)
			})
		}
		wg.Wait()
		wantEqual(t, "attempts", attempts, [2]int{1, 2})
		wantLock(t, c, "A", "")
	})
}

func TestRepeatedVictimBacksOffLonger(t *testing.T) {
	inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
		const deadlocks = 30
		older := open(t, c, "older")
		acquire(t, older, "A")
		var starts []time.Time
		err := run(t.Context(), c, nil, func(ctx context.Context, g *client.Group) error {
			starts = append(starts, time.Now())
			if len(starts) > deadlocks {
				return nil
			}
			lock := fmt.Sprint("B", len(starts))
			_, err := g.Acquire(ctx, lock)
			check(t, err)
			enqueue(t, older, lock)
			_, err = g.Acquire(ctx, "A")
			return err
		})
		check(t, err)

		for n, limit := range map[int]time.Duration{
			1:         40 * time.Millisecond,
			10:        4 * time.Second,
			deadlocks: 5 * time.Second,
		} {
			if got := starts[n].Sub(starts[n-1]); got < limit/2 || got > limit {
				t.Errorf("the backoff after deadlock %d was %v, want %v to %v", n, got, limit/2, limit)
			}
		}
	})
}

func TestRunDoesNotRetryDeadlockOfOtherSession(t *testing.T) {
	inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
		attempts := 0
		err := run(timeout(t, time.Minute), c, nil, func(context.Context, *client.Group) error {
			attempts++
			return client.ErrDeadlock
		})
		wantError(t, err, client.ErrDeadlock)
		wantEqual(t, "attempts", attempts, 1)
	})
}

func TestPanicReleasesLocks(t *testing.T) {
	inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
		defer func() {
			wantEqual(t, "panic", recover(), "bug")
			wantLock(t, c, "A", "")
			wantLock(t, c, "B", "")
		}()
		err := run(t.Context(), c, nil, func(ctx context.Context, g *client.Group) error {
			_, err := g.Acquire(ctx, "A")
			check(t, err)
			return c.WithLock(ctx, "B", func(context.Context, *client.Lease) error { panic("bug") })
		})
		check(t, err)
	})
}

func TestWithLockReportsLoss(t *testing.T) {
	inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
		err := c.WithLock(t.Context(), "L", func(ctx context.Context, _ *client.Lease) error {
			<-ctx.Done()
			return io.EOF
		}, client.ExpireAfter(time.Second))
		wantError(t, err, io.EOF, client.ErrLeaseLost)
		for s := range admin.New(c).Sessions(t.Context(), "") {
			t.Errorf("session was not closed: %v", s)
		}
	})
}

func TestWithLockStartsOver(t *testing.T) {
	inBubble(t, func(t *testing.T, engine *actors.Engine, c *client.Client) {
		a := open(t, c, "a")
		l := acquire(t, a, "L")
		link, remote := newLink(t, transportOf(engine))
		result := make(chan error)
		go func() {
			fail := func(context.Context, *client.Lease) error { return io.EOF }
			result <- remote.WithLock(t.Context(), "L", fail)
		}()
		synctest.Wait()

		// The waiter's session expires.
		link.dropRequests.Store(true)
		time.Sleep(2 * defaultTTL)
		wantLock(t, c, "L", "a")
		link.dropRequests.Store(false)
		check(t, l.Release(t.Context()))
		wantError(t, <-result, io.EOF)
	})
}

func TestWithLockStopsAfterRevocation(t *testing.T) {
	inBubble(t, func(t *testing.T, engine *actors.Engine, c *client.Client) {
		remote := newClient(t, func(ctx context.Context, req *pb.Request) (*pb.Response, error) {
			resp, err := transportOf(engine).RoundTrip(ctx, req)
			if resp.GetAcquire().GetLease().GetToken() == 1 { // revoke the lease before its grant arrives
				_, err := admin.New(c).Revoke(ctx, "L", 1, false)
				check(t, err)
				return transportOf(engine).RoundTrip(ctx, req)
			}
			return resp, err
		})
		err := remote.WithLock(t.Context(), "L", func(context.Context, *client.Lease) error {
			return nil
		})
		wantError(t, err, client.ErrRevoked)
	})
}

func TestRunRetriesWhenRenewSeesDeadlockFirst(t *testing.T) {
	inBubble(t, func(t *testing.T, engine *actors.Engine, c *client.Client) {
		older := open(t, c, "older")
		acquire(t, older, "B")
		var held *client.Lease
		remote := newClient(t, func(ctx context.Context, req *pb.Request) (*pb.Response, error) {
			resp, err := transportOf(engine).RoundTrip(ctx, req)
			if resp.GetAcquire().GetStatus() == pb.AcquireStatus_ACQUIRE_STATUS_DEADLOCK {
				wantError(t, held.Renew(t.Context(), time.Second), client.ErrDeadlock)
				<-ctx.Done()
			}
			return resp, err
		})
		calls := 0
		err := run(t.Context(), remote, nil, func(ctx context.Context, g *client.Group) (err error) {
			calls++
			if calls > 1 {
				return nil
			}
			held, err = g.Acquire(ctx, "A")
			check(t, err)
			enqueue(t, older, "A")
			_, err = g.Acquire(ctx, "B")
			return err
		})
		check(t, err)
		wantEqual(t, "calls", calls, 2)
	})
}

func TestRenewReportsRevocationWithoutKeepAlives(t *testing.T) {
	inBubble(t, func(t *testing.T, engine *actors.Engine, c *client.Client) {
		remote := newClient(t, func(ctx context.Context, req *pb.Request) (*pb.Response, error) {
			if req.GetKeepAlive() != nil {
				<-ctx.Done()
				return nil, ctx.Err()
			}
			return transportOf(engine).RoundTrip(ctx, req)
		})
		holder := open(t, remote, "holder", client.SessionTTL(time.Hour))
		l := acquire(t, holder, "L", client.ExpireAfter(time.Hour))
		revoke := &pb.RevokeRequest{Lock: "L", Token: int64(l.Token())}
		_, err := transportOf(engine).RoundTrip(t.Context(), &pb.Request{Op: &pb.Request_Revoke{Revoke: revoke}})
		check(t, err)

		err = l.Renew(timeout(t, time.Second), time.Hour)
		wantError(t, err, client.ErrRevoked)
		wantError(t, context.Cause(l.Context()), client.ErrRevoked)
	})
}

func TestRunStartsOverAfterDeadlock(t *testing.T) {
	inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
		older := open(t, c, "older")
		acquire(t, older, "B")
		time.AfterFunc(time.Second, func() {
			_, err := older.Acquire(t.Context(), "A")
			wantError(t, err, nil)
			wantError(t, older.Close(), nil)
		})
		g, _ := startWork(t, c, claims("A B", client.MaxQueue(1))...) // so that it keeps A
		wantEqual(t, "token of A", g.Lease("A").Token(), 3)
		wantEqual(t, "token of B", g.Lease("B").Token(), 2)
		wantEqual(t, "lease on C", g.Lease("C"), nil)
	})
}

func TestRunStopsWithContextOfOtherVictim(t *testing.T) {
	inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
		ctx, cancel := context.WithCancelCause(t.Context())
		cancel(client.ErrDeadlock)
		err := run(ctx, c, claims("A"), nil)
		wantError(t, err, context.Canceled)
	})
}

func TestGroupSharesNoSliceWithItsCaller(t *testing.T) {
	inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
		locks := claims("B A B")
		g, _ := startWork(t, c, locks...)
		for i, want := range []string{"B", "A", "B"} {
			err := run(timeout(t, time.Second), c, locks[i:i+1], nil)
			wantMessage(t, err, `^acquire "`+want)
		}
		slices.Reverse(g.Leases())
		wantEqual(t, "first lock", g.Leases()[0].Lock(), "A")
	})
}

func TestAbandonStopsAllLeasesBeforeItReleasesAny(t *testing.T) {
	withSpy(t, func(t *testing.T, spy *spy, c *client.Client) {
		g, _ := startWork(t, spy.client, claims("A B C", client.MinHold(time.Hour))...)
		spy.on("release", func(ctx context.Context, req *pb.Request) (*pb.Response, error) {
			wantError(t, g.Lease("A").Context().Err(), context.Canceled)
			return transportOf(spy.engine).RoundTrip(ctx, req)
		})
		check(t, g.Abandon(t.Context()))
		for _, l := range g.Leases() {
			wantLock(t, c, l.Lock(), "")
		}
		wantOtherError(t, context.Cause(g.Context()), client.ErrLeaseLost)
	})
}

func TestGroupReportsEveryLoss(t *testing.T) {
	inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
		g, _ := startWork(t, c, claims("A B C", client.MinHold(time.Hour))...)
		g.Lease("C").Expire()
		g.Lease("A").Expire()
		wantEqual(t, "cause", context.Cause(g.Context()), context.Cause(g.Lease("C").Context()))
		wantMessage(t, g.Abandon(t.Context()), `^lock "A".*\nlock "C".*$`)
		for _, l := range g.Leases() {
			wantLock(t, c, l.Lock(), "")
		}
	})
}

func TestCanceledGroupAcquiresNothing(t *testing.T) {
	for name, cancel := range map[string]func(*client.Group){
		"Abandon": func(g *client.Group) { _ = g.Abandon(context.Background()) },
		"loss":    func(g *client.Group) { g.Lease("A").Expire() },
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
				acquire(t, open(t, c, "other"), "busy")
				g, _ := startWork(t, c, claims("A")...)
				time.AfterFunc(time.Minute, func() { cancel(g) })
				for _, lock := range []string{"busy", "free"} {
					_, err := g.Acquire(timeout(t, time.Hour), lock)
					wantError(t, err, context.Cause(g.Context()))
					wantOtherError(t, err, client.ErrLocked)
				}
				wantLock(t, c, "busy", "other")
				wantEqual(t, "first token of the free lock", acquire(t, open(t, c, "b"), "free").Token(), 1)
			})
		})
	}
}

func TestGrantForACanceledGroupIsAbandoned(t *testing.T) {
	inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
		acquire(t, open(t, c, "other"), "L", client.ExpireAfter(time.Minute))
		g, _ := startWork(t, c)
		releaseAtGrant := client.OnWait(func(_ string, _ time.Duration, resp *client.AcquireResponse) {
			if resp.Lease != nil {
				check(t, g.Abandon(t.Context()))
			}
		})
		_, err := g.Acquire(t.Context(), "L", client.MinHold(time.Hour), releaseAtGrant)
		wantError(t, err, context.Canceled)
		wantEqual(t, "leases", len(g.Leases()), 0)
		wantLock(t, c, "L", "")
	})
}

func TestDeadlockCancelsAGroupWithoutLeases(t *testing.T) {
	inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
		older := open(t, c, "older")
		acquire(t, older, "A")
		g, _ := startWork(t, c)
		acquire(t, g.Session(), "B") // outside the group
		enqueue(t, older, "B")
		_, err := g.Acquire(t.Context(), "A", client.NoWait())
		wantError(t, err, client.ErrLocked)
		check(t, g.Context().Err())
		_, err = g.Acquire(t.Context(), "A")
		wantError(t, err, client.ErrDeadlock)
		wantError(t, context.Cause(g.Context()), client.ErrDeadlock)
	})
}

func TestGroupRefusesALeaseThatIsStoppedAtItsGrant(t *testing.T) {
	inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
		acquire(t, open(t, c, "other"), "L", client.ExpireAfter(time.Minute))
		g, _ := startWork(t, c)
		detachAtGrant := client.OnWait(func(_ string, _ time.Duration, resp *client.AcquireResponse) {
			if resp.Lease != nil {
				g.Session().Detach()
			}
		})
		_, err := g.Acquire(t.Context(), "L", detachAtGrant)
		wantMessage(t, err, "session detached")
	})
}

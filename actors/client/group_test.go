package client_test

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/unsupported"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

func TestAcquireAllUsesNameOrder(t *testing.T) {
	inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
		s := open(t, c, "a")
		g, err := s.AcquireAll(t.Context(), client.Lock("B"), client.Lock("A"), client.Lock("B"))
		check(t, err)
		wantEqual(t, "leases", len(g.Leases()), 2)
		wantEqual(t, "first lock", g.Leases()[0].Lock(), "A")
		_, err = c.Revoke(t.Context(), "B", 1, false)
		check(t, err)
		<-g.Context().Done()
		wantError(t, g.Release(t.Context()), client.ErrRevoked)
		wantLock(t, c, "A", "")
		wantLock(t, c, "B", "")
	})
}

func TestFailedAcquireAllLeavesNothing(t *testing.T) {
	inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
		acquire(t, open(t, c, "other"), "B")
		s := open(t, c, "a")
		for want, opt := range map[error]client.Option{
			client.ErrLocked:         client.NoWait(),
			client.ErrLeaseLost:      client.TTL(time.Second), // A expires during the wait for B
			context.DeadlineExceeded: client.TTL(time.Hour),
		} {
			_, err := s.AcquireAll(timeout(t, time.Minute), claims("A B", opt, client.MinHold(time.Hour))...)
			wantError(t, err, want)
			wantLock(t, c, "A", "")
			wantLock(t, c, "B", "other")
		}
	})
}

func TestTransactRetriesVictim(t *testing.T) {
	inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
		var attempts [2]int
		var wg sync.WaitGroup
		for i, locks := range [][]string{{"A", "B"}, {"B", "A"}} {
			s := open(t, c, "job")
			wg.Go(func() {
				err := s.TransactAndClose(t.Context(), func(ctx context.Context, g *client.Group) error {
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
		err := open(t, c, "victim").Transact(t.Context(), func(ctx context.Context, g *client.Group) error {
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

func TestTransactDoesNotRetryDeadlockOfOtherSession(t *testing.T) {
	inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
		attempts := 0
		s := open(t, c, "a")
		err := s.Transact(timeout(t, time.Minute), func(context.Context, *client.Group) error {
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
		s := open(t, c, "a")
		err := s.Transact(t.Context(), func(ctx context.Context, g *client.Group) error {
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
		}, client.TTL(time.Second))
		wantError(t, err, io.EOF, client.ErrLeaseLost)
		for s := range c.Sessions(t.Context(), "") {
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
				_, err := c.Revoke(ctx, "L", 1, false)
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

func TestTransactRetriesWhenRenewSeesDeadlockFirst(t *testing.T) {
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
		victim := open(t, remote, "victim")
		calls := 0
		err := victim.Transact(t.Context(), func(ctx context.Context, g *client.Group) (err error) {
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
		l := acquire(t, holder, "L", client.TTL(time.Hour))
		revoke := &pb.RevokeRequest{Lock: "L", Token: int64(l.Token())}
		_, err := transportOf(engine).RoundTrip(t.Context(), &pb.Request{Op: &pb.Request_Revoke{Revoke: revoke}})
		check(t, err)

		err = l.Renew(timeout(t, time.Second), time.Hour)
		wantError(t, err, client.ErrRevoked)
		wantError(t, context.Cause(l.Context()), client.ErrRevoked)
	})
}

func TestAcquireAllStartsOverAfterDeadlock(t *testing.T) {
	inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
		older := open(t, c, "older")
		acquire(t, older, "B")
		time.AfterFunc(time.Second, func() {
			_, err := older.Acquire(t.Context(), "A")
			wantError(t, err, nil)
			wantError(t, older.Close(), nil)
		})
		s := open(t, c, "victim")
		g, err := s.AcquireAll(t.Context(), client.Lock("A"), client.Lock("B"))
		check(t, err)
		wantEqual(t, "token of A", g.Lease("A").Token(), 3)
		wantEqual(t, "token of B", g.Lease("B").Token(), 2)
		wantEqual(t, "lease on C", g.Lease("C"), nil)
	})
}

func TestAcquireAllReportsDeadlockOfEarlierLease(t *testing.T) {
	inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
		older := open(t, c, "older")
		victim := open(t, c, "victim")
		acquire(t, older, "B")
		acquire(t, victim, "C")
		enqueue(t, older, "C")
		_, err := victim.AcquireAll(timeout(t, time.Minute), client.Lock("A"), client.Lock("B"))
		wantError(t, err, client.ErrDeadlock)
		wantLock(t, c, "A", "")
	})
}

func TestAcquireAllStopsWithContextOfOtherVictim(t *testing.T) {
	inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
		ctx, cancel := context.WithCancelCause(t.Context())
		cancel(client.ErrDeadlock)
		s := open(t, c, "a")
		_, err := s.AcquireAll(ctx, client.Lock("A"))
		wantError(t, err, context.Canceled)
	})
}

// claims returns a claim with the given options for each word of locks.
func claims(locks string, opts ...client.Option) []client.Claim {
	var claims []client.Claim
	for lock := range strings.FieldsSeq(locks) {
		claims = append(claims, client.Lock(lock, opts...))
	}
	return claims
}

func acquireAll(t *testing.T, s *client.Session, locks string, opts ...client.Option) *client.Group {
	t.Helper()
	g, err := s.AcquireAll(t.Context(), claims(locks, opts...)...)
	check(t, err)
	return g
}

func TestGroupSharesNoSliceWithItsCaller(t *testing.T) {
	inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
		locks := claims("B A B")
		g, err := open(t, c, "a").AcquireAll(t.Context(), locks...)
		check(t, err)
		for i, want := range []string{"B", "A", "B"} {
			_, err := open(t, c, "b").AcquireAll(timeout(t, time.Second), locks[i])
			wantMessage(t, err, `^acquire "`+want)
		}
		slices.Reverse(g.Leases())
		wantEqual(t, "first lock", g.Leases()[0].Lock(), "A")
	})
}

func TestGroupStopsAllLeasesAndReleasesInReverse(t *testing.T) {
	withSpy(t, func(t *testing.T, spy *spy, c *client.Client) {
		g := acquireAll(t, open(t, spy.client, "a"), "A B C", client.MinHold(time.Hour))
		spy.on("release", func(ctx context.Context, req *pb.Request) (*pb.Response, error) {
			wantError(t, g.Lease("A").Context().Err(), context.Canceled)
			return transportOf(spy.engine).RoundTrip(ctx, req)
		})
		check(t, g.Release(t.Context()))
		wantEndings(t, c, "C CAUSE_RELEASED", "B CAUSE_RELEASED", "A CAUSE_RELEASED")
		wantLock(t, c, "A", "(min hold)")
		wantOtherError(t, context.Cause(g.Context()), client.ErrLeaseLost)
	})
}

func TestGroupReportsEveryLoss(t *testing.T) {
	inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
		g := acquireAll(t, open(t, c, "a"), "A B C", client.MinHold(time.Hour))
		unsupported.Expire(g.Lease("C"))
		unsupported.Expire(g.Lease("A"))
		wantEqual(t, "cause", context.Cause(g.Context()), context.Cause(g.Lease("C").Context()))
		wantMessage(t, g.Abandon(t.Context()), `^lock "C".*\nlock "A".*$`)
		for _, l := range g.Leases() {
			wantLock(t, c, l.Lock(), "")
		}
	})
}

func TestCanceledGroupAcquiresNothing(t *testing.T) {
	for name, cancel := range map[string]func(*client.Group){
		"release of the group": func(g *client.Group) { _ = g.Release(context.Background()) },
		"loss":                 func(g *client.Group) { unsupported.Expire(g.Lease("A")) },
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
				acquire(t, open(t, c, "other"), "busy")
				g := acquireAll(t, open(t, c, "a"), "A")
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
		acquire(t, open(t, c, "other"), "L", client.TTL(time.Minute))
		g := acquireAll(t, open(t, c, "a"), "")
		releaseAtGrant := unsupported.OnLongWait(func(_ string, _ time.Duration, resp *client.AcquireResponse) {
			if resp.Lease != nil {
				check(t, g.Release(t.Context()))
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
		victim, _ := aboutToDeadlock(t, c, c)
		g := acquireAll(t, victim, "")
		_, err := g.Acquire(t.Context(), "A", client.NoWait())
		wantError(t, err, client.ErrLocked)
		check(t, g.Context().Err())
		_, err = g.Acquire(t.Context(), "A")
		wantError(t, err, client.ErrDeadlock)
		wantError(t, context.Cause(g.Context()), client.ErrDeadlock)
	})
}

func TestGroupRefusesALeaseThatIsLostAtItsGrant(t *testing.T) {
	inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
		acquire(t, open(t, c, "other"), "L", client.TTL(time.Minute))
		s := open(t, c, "a")
		detachAtGrant := unsupported.OnLongWait(func(_ string, _ time.Duration, resp *client.AcquireResponse) {
			if resp.Lease != nil {
				unsupported.Detach(s)
			}
		})
		_, err := s.AcquireAll(t.Context(), client.Lock("L", detachAtGrant))
		wantError(t, err, client.ErrLeaseLost)
	})
}

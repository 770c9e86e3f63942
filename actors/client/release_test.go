package client_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/client"
)

func TestReleasedLeaseLeavesItsGroup(t *testing.T) {
	for name, release := range map[string]func(*client.Lease, context.Context) error{
		"Release": (*client.Lease).Release,
		"Abandon": (*client.Lease).Abandon,
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
				g, finish := startWork(t, c, claims("A B", client.ExpireAfter(time.Minute))...)
				a := g.Lease("A")
				check(t, g.Lease("B").Renew(t.Context(), time.Hour))
				check(t, release(a, a.Context()))
				wantError(t, a.Context().Err(), context.Canceled)
				wantEqual(t, "lease on A", g.Lease("A"), nil)
				wantEqual(t, "leases", len(g.Leases()), 1)
				wantLock(t, c, "A", "")

				time.Sleep(2 * time.Minute) // past the deadline of the released lease
				check(t, g.Context().Err())
				check(t, g.Lease("B").Context().Err())
				wantLock(t, c, "B", "a")
				check(t, finish())
				wantEndings(t, c, "A CAUSE_RELEASED", "B CAUSE_SESSION_CLOSED")
			})
		})
	}
}

func TestReleaseDoesNotInterruptAWaitOfTheGroup(t *testing.T) {
	inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
		busy := acquire(t, open(t, c, "other"), "B")
		g, _ := startWork(t, c, claims("A")...)
		result := startGroupAcquire(t.Context(), g, "B")
		check(t, g.Lease("A").Release(t.Context()))
		wantLock(t, c, "B", "other <a")
		check(t, busy.Release(t.Context()))
		check(t, <-result)
	})
}

func TestReaderReleasesAndBecomesAWriter(t *testing.T) {
	withSpy(t, func(t *testing.T, spy *spy, c *client.Client) {
		check(t, run(t.Context(), spy.client, nil, func(ctx context.Context, g *client.Group) error {
			read, err := g.Acquire(ctx, "L", client.Shared())
			check(t, err)
			_, err = g.Acquire(ctx, "L")
			wantError(t, err, client.ErrAlreadyHeld)

			// The next acquire must not overtake a release in the background.
			spy.next("release", loseRequest, loseRequest)
			wantError(t, read.Release(timeout(t, time.Second)), context.DeadlineExceeded)
			write, err := g.Acquire(ctx, "L")
			check(t, err)
			wantEqual(t, "token", write.Token(), 2)
			wantEqual(t, "lease of the group", g.Lease("L"), write)

			check(t, read.Release(ctx))
			time.Sleep(time.Minute)
			wantLock(t, c, "L", "a")
			return context.Cause(ctx)
		}))
		wantLock(t, c, "L", "")
	})
}

func TestUpgradeErrorSaysWhatToDo(t *testing.T) {
	const (
		upgrade   = "a shared lease cannot be upgraded: release it, acquire the lock exclusively, and read again"
		enclosing = "a shared lease cannot be upgraded: make that call acquire the lock exclusively"
		reentrant = "locks are not reentrant"
		pool      = "waiting for a second slot could deadlock: release the first slot, or .* a pool of its own"
	)
	exclusive := client.Limit(0)
	for name, test := range map[string]struct {
		held, wanted   client.Option
		advice, nested string
	}{
		"upgrade":   {client.Shared(), exclusive, upgrade, enclosing},
		"downgrade": {exclusive, client.Shared(), reentrant, reentrant},
		"exclusive": {exclusive, exclusive, reentrant, reentrant},
		"semaphore": {client.Limit(1), client.Limit(1), pool, pool},
		"no slot":   {exclusive, client.Limit(1), reentrant, reentrant},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
				s := open(t, c, "a")
				l := acquire(t, s, "L", test.held)
				_, err := s.Acquire(t.Context(), "L", test.wanted)
				wantError(t, err, client.ErrAlreadyHeld)
				wantMessage(t, err, `^acquire "L": already held by this session, and `+test.advice)

				err = c.WithLock(l.Context(), "L", doNothing, test.wanted)
				wantMessage(t, err, `^acquire "L": already held by an enclosing call, and `+test.nested)
			})
		})
	}
}

func TestReleaseDoesNotClearALoss(t *testing.T) {
	losses := map[string]func(*testing.T, *client.Client, *client.Session, *client.Lease){
		"expiry": func(_ *testing.T, _ *client.Client, _ *client.Session, l *client.Lease) { l.Expire() },
		"expiry that no timer has noticed": func(_ *testing.T, _ *client.Client, s *client.Session, _ *client.Lease) {
			s.Stall(time.Minute)
		},
		"revocation": func(t *testing.T, c *client.Client, _ *client.Session, l *client.Lease) {
			revoke(t, c, l, false)
			<-l.Context().Done()
		},
		"forced revocation": func(t *testing.T, c *client.Client, _ *client.Session, l *client.Lease) {
			revoke(t, c, l, true)
			<-l.Context().Done()
		},
	}
	for loss, lose := range losses {
		t.Run(loss, func(t *testing.T) {
			inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
				err := run(t.Context(), c, nil, func(ctx context.Context, g *client.Group) error {
					l, err := g.Acquire(ctx, "L")
					check(t, err)
					lose(t, c, g.Session(), l)
					wantError(t, l.Release(ctx), client.ErrLeaseLost)
					wantError(t, context.Cause(ctx), client.ErrLeaseLost)
					_, err = g.Acquire(t.Context(), "L")
					wantError(t, err, client.ErrLeaseLost)
					return nil
				})
				wantError(t, err, client.ErrLeaseLost)
				wantLock(t, c, "L", "")
			})
		})
	}
}

// Either the lease and its group both report the loss, or neither does.
func TestReleaseRacesWithALoss(t *testing.T) {
	inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
		for range 200 {
			g, finish := startWork(t, c, claims("A B")...)
			l := g.Lease("A")
			var wg sync.WaitGroup
			var lost bool
			wg.Go(func() { l.Expire() })
			wg.Go(func() { lost = errors.Is(l.Release(t.Context()), client.ErrLeaseLost) })
			wg.Wait()
			wantEqual(t, "the group is canceled", g.Context().Err() != nil, lost)
			wantEqual(t, "the group reports a loss", finish() != nil, lost)
		}
	})
}

// The victim releases its only lease, either knowing of the deadlock or while the response that
// reports it is on its way.
func TestVictimRepeatsThePartUnderAReleasedLock(t *testing.T) {
	for name, delay := range map[string]time.Duration{"known": 0, "unknown": time.Second} {
		t.Run(name, func(t *testing.T) {
			withSpy(t, func(t *testing.T, spy *spy, c *client.Client) {
				older := open(t, c, "older")
				acquire(t, older, "A")
				var tokens []client.Token
				check(t, run(t.Context(), spy.client, nil, func(ctx context.Context, g *client.Group) error {
					early, err := g.Acquire(ctx, "early")
					check(t, err)
					tokens = append(tokens, early.Token())
					check(t, early.Release(ctx))
					if len(tokens) > 1 {
						return nil
					}

					b, err := g.Acquire(ctx, "B")
					check(t, err)
					enqueue(t, older, "B")
					spy.next("acquire", spy.delayResponse(delay))
					result := startGroupAcquire(ctx, g, "A")
					wantEqual(t, "Release reports a loss", b.Release(t.Context()) != nil, delay == 0)
					return <-result
				}))
				wantEqual(t, "calls", len(tokens), 2)
				wantEqual(t, "warnings", spy.log.String(), "")
			})
		})
	}
}

func TestReleaseStopsTheFunctionOfWithLock(t *testing.T) {
	withSpy(t, func(t *testing.T, spy *spy, _ *client.Client) {
		check(t, spy.client.WithLock(t.Context(), "L", func(ctx context.Context, l *client.Lease) error {
			spy.next("release", spy.delayResponse(time.Second))
			result := make(chan error)
			go func() { result <- l.Release(t.Context()) }()
			synctest.Wait()
			wantError(t, ctx.Err(), context.Canceled)
			return <-result
		}))
	})
}

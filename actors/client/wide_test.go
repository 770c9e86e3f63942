package client_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/admin"
	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// width returns the number of locks of a wide job.
func width() int { return sized(150, 1500) }

// manyClaims returns n claims whose names have the given size.
func manyClaims(n, nameBytes int, opts ...client.Option) []client.Claim {
	claims := make([]client.Claim, n)
	for i := range claims {
		claims[i] = client.Lock(fmt.Sprintf("%0*d", nameBytes, i), opts...)
	}
	return claims
}

func TestWideJobNeedsThreeRequests(t *testing.T) {
	withSpy(t, func(t *testing.T, spy *spy, _ *client.Client) {
		check(t, run(t.Context(), spy.client, manyClaims(width(), 70), func(_ context.Context, g *client.Group) error {
			wantEqual(t, "leases", len(g.Leases()), width())
			wantEqual(t, "token", g.Lease(fmt.Sprintf("%070d", width()-1)).Token(), 1)
			return nil
		}))
		for op, want := range map[string]string{"open_session": "[0s]", "acquire": "[0s]", "release": "[]", "close_session": "[0s]"} {
			spy.wantSent(t, op, want)
		}
	})
}

func TestWideJobThatDoesNotStartLeavesNothing(t *testing.T) {
	locks := manyClaims(width(), 70, client.MinHold(time.Hour))
	for _, whileGranted := range []bool{true, false} {
		inBubble(t, func(t *testing.T, engine *actors.Engine, c *client.Client) {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			slow := intercept(t, engine, func(req *pb.Request, forward func() *pb.Response) *pb.Response {
				time.Sleep(5 * time.Millisecond)
				resp := forward()
				if whileGranted && req.GetAcquire() != nil {
					cancel()
				}
				time.Sleep(5 * time.Millisecond)
				return resp
			})
			result, _ := slow.Run(ctx, client.Job{Locks: locks}, func(_ context.Context, g *client.Group) error {
				return g.Abandon(canceledContext()) // leaves the releases to Close
			})
			check(t, result.CloseErr)
			wantEqual(t, "started", result.Started, !whileGranted)
			check(t, run(t.Context(), c, manyClaims(width(), 70, client.NoWait()), noWork))
		})
	}
}

func TestWideJobIsAbandonedWithOneRequest(t *testing.T) {
	withSpy(t, func(t *testing.T, spy *spy, c *client.Client) {
		check(t, run(t.Context(), spy.client, manyClaims(width(), 70, client.MinHold(time.Hour)),
			func(ctx context.Context, g *client.Group) error {
				check(t, g.Abandon(ctx))
				return run(t.Context(), c, manyClaims(width(), 70, client.NoWait()), noWork)
			}))
		spy.wantSent(t, "cancel_acquire", "[0s]")
		spy.wantSent(t, "release", "[]")
	})
}

func TestExpiredSetWithMinimumHoldsIsAbandonedWithOneRequest(t *testing.T) {
	withSpy(t, func(t *testing.T, spy *spy, _ *client.Client) {
		_ = run(t.Context(), spy.client, claims("A B", client.MinHold(time.Hour)), func(_ context.Context, g *client.Group) error {
			g.Lease("A").Expire()
			wantError(t, g.Abandon(t.Context()), client.ErrLeaseLost)
			return nil
		})
		spy.wantSent(t, "cancel_acquire", "[0s]")
		spy.wantSent(t, "release", "[]")
	})
}

func TestSetIsAbandonedWhileItsSessionWaitsForAnotherLock(t *testing.T) {
	inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
		acquire(t, open(t, c, "other"), "Z")
		check(t, run(t.Context(), c, claims("A B"), func(ctx context.Context, g *client.Group) error {
			startAcquire(t.Context(), g.Session(), "Z")
			check(t, g.Abandon(ctx))
			return run(t.Context(), c, claims("A B", client.NoWait()), noWork)
		}))
	})
}

func TestWideJobReportsItsLossBriefly(t *testing.T) {
	for name, lose := range map[string]func(*spy, *client.Client, *client.Group) error{
		"expired": func(spy *spy, _ *client.Client, g *client.Group) error {
			spy.on("keep_alive", loseRequest)
			<-g.Context().Done()
			return nil
		},
		"revoked": func(_ *spy, c *client.Client, g *client.Group) error {
			_, err := admin.New(c).RevokeSession(context.Background(), g.Session().ID(), true)
			<-g.Context().Done()
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			withSpy(t, func(t *testing.T, spy *spy, c *client.Client) {
				err := run(t.Context(), spy.client, manyClaims(50, 2), func(_ context.Context, g *client.Group) error {
					return lose(spy, c, g)
				})
				wantError(t, err, client.ErrLeaseLost)
				wantMessage(t, err, `^(lock .*\n){10}and 40 more$`)
				wantEqual(t, "warnings", strings.Count(spy.log.String(), `WARN msg="lease lost"`), 1)
			})
		})
	}
}

func TestSizeOfASetOverTheNetwork(t *testing.T) {
	c := dialNewServer(t)
	ctx := timeout(t, time.Minute)
	check(t, run(ctx, c, manyClaims(900, 1000), noWork))

	err := run(ctx, c, manyClaims(1100, 1000), noWork)
	wantError(t, err, client.ErrLimitExceeded)
	wantMessage(t, err, `^acquire locks: .*1100 locks exceeds the request_bytes limit`)
}

func TestNestedSetNoticesItsCallerAtAnyLock(t *testing.T) {
	inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
		acquire(t, open(t, c, "other"), "A", client.ExpireAfter(time.Minute))
		caller := open(t, c, "caller")
		ctx := acquire(t, caller, "Z").Context()
		wantEqual(t, "time", elapsed(func() {
			err := run(ctx, c, claims("A Z"), noWork)
			wantError(t, err, client.ErrAlreadyHeld)
			wantMessage(t, err, `^acquire "Z": .*held by "caller"`)
		}), 0)

		// The job could share S, but after its move it is behind a writer that waits for the caller.
		acquire(t, caller, "S", client.Shared())
		startAcquire(t.Context(), open(t, c, "writer"), "S")
		_, err := c.Run(ctx, client.Job{Locks: claims("A S", client.Shared()), Wait: time.Hour}, noWork)
		wantMessage(t, err, `^acquire "S": already held`)
		wantEqual(t, "matches ErrLocked", errors.Is(err, client.ErrLocked), false)
	})
}

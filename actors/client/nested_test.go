package client_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

func doNothing(context.Context, *client.Lease) error { return nil }

func TestNestedWithLockFailsAtOnce(t *testing.T) {
	inBubble(t, func(t *testing.T, engine *actors.Engine, c *client.Client) {
		began := time.Now()
		err := c.WithLock(timeout(t, time.Hour), "A", func(ctx context.Context, a *client.Lease) error {
			wantError(t, c.WithLock(a.Context(), "A", doNothing), client.ErrAlreadyHeld)
			wantError(t, c.WithLock(ctx, "A", doNothing, client.NoWait()), client.ErrAlreadyHeld, client.ErrLocked)
			return c.WithLock(ctx, "B", func(ctx context.Context, b *client.Lease) error {
				wantError(t, c.WithLock(b.Context(), "A", doNothing), client.ErrAlreadyHeld)
				err := newClient(t, engine.RoundTrip).WithLock(ctx, "A", doNothing)
				wantMessage(t, err, "already held by an enclosing call.* not reentrant")
				wantEqual(t, "matches ErrLocked", errors.Is(err, client.ErrLocked), false)
				return nil
			})
		})
		check(t, err)
		wantEqual(t, "time", time.Since(began), 0)
		wantLock(t, c, "A", "")
	})
}

func TestNestedCallWaitsForOtherHolders(t *testing.T) {
	inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
		acquire(t, open(t, c, "other"), "B", client.TTL(time.Minute))
		err := c.WithLock(t.Context(), "A", func(ctx context.Context, _ *client.Lease) error {
			sameLockErr := c.WithLock(ctx, "A", doNothing, client.Shared())
			otherLockErr := c.WithLock(ctx, "B", doNothing)
			return errors.Join(sameLockErr, otherLockErr)
		}, client.Shared())
		check(t, err)
	})
}

func TestParentProcessIsFoundAmongManyHolders(t *testing.T) {
	inBubble(t, func(t *testing.T, engine *actors.Engine, c *client.Client) {
		var parent *client.Session
		for range 20 { // more than a response lists
			parent = open(t, c, "reader")
			acquire(t, parent, "L", client.Shared())
		}
		t.Setenv(pb.SessionsVariable, "ended "+parent.ID())
		child := newClient(t, engine.RoundTrip)
		err := child.WithLock(timeout(t, time.Hour), "L", doNothing)
		wantMessage(t, err, "already held by a parent 'lkactor run'")
	})
}

func TestAcquireAllRemembersEnclosingSessions(t *testing.T) {
	inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
		err := c.WithLock(t.Context(), "A", func(ctx context.Context, _ *client.Lease) error {
			waitCtx, stopWaiting := context.WithCancel(ctx)
			g, err := open(t, c, "inner").AcquireAll(waitCtx, []string{"B"})
			stopWaiting()
			check(t, err)
			check(t, g.Context().Err()) // the context of AcquireAll limits only the wait

			ctx, cancel := context.WithTimeout(g.Context(), time.Hour)
			defer cancel()
			wantError(t, c.WithLock(ctx, "A", doNothing), client.ErrAlreadyHeld)
			wantError(t, c.WithLock(ctx, "B", doNothing), client.ErrAlreadyHeld)
			return nil
		})
		check(t, err)
	})
}

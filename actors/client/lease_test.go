package client_test

import (
	"context"
	"testing"
	"time"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

func TestKeepAliveExtendsLease(t *testing.T) {
	inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
		l := acquire(t, open(t, c, "a"), "L")
		extended, before := l.Extended(), l.Deadline()
		<-extended
		wantEqual(t, "extension", l.Deadline().Sub(before), defaultTTL/3)
		time.Sleep(time.Hour)
		check(t, l.Context().Err())
		check(t, l.Release(t.Context()))
		wantError(t, l.Context().Err(), context.Canceled)
		check(t, l.Release(t.Context()))
		wantLock(t, c, "L", "")
	})
}

func TestShortLeaseAfterLongLeaseExpiresOnTime(t *testing.T) {
	inBubble(t, func(t *testing.T, engine *actors.Engine, c *client.Client) {
		link, remote := newLink(t, engine)
		s := open(t, remote, "a", client.SessionTTL(time.Hour))
		check(t, acquire(t, s, "L", client.TTL(time.Hour)).Release(t.Context()))
		l, start := acquire(t, s, "L", client.TTL(time.Second)), time.Now()
		link.dropRequests.Store(true)
		acquire(t, open(t, c, "b"), "L")
		wantEqual(t, "wait", time.Since(start), time.Second)
		wantError(t, context.Cause(l.Context()), client.ErrLeaseLost)
	})
}

func TestRenewDuringAnotherAcquire(t *testing.T) {
	inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
		acquire(t, open(t, c, "other"), "B")
		s := open(t, c, "a")
		l := acquire(t, s, "A", client.TTL(time.Second))
		enqueue(t, s, "B")
		for range 10 {
			time.Sleep(time.Second / 2)
			check(t, l.Renew(t.Context(), time.Second))
		}
		check(t, l.Renew(t.Context(), time.Millisecond))
		wantEqual(t, "time left", time.Until(l.Deadline()), 999*time.Millisecond)
		time.Sleep(time.Second)
		wantError(t, l.Renew(t.Context(), time.Second), client.ErrLeaseLost)
		wantLock(t, c, "B", "other <a")
	})
}

func TestExpiredLeaseIsReleasedIfSessionSurvives(t *testing.T) {
	inBubble(t, func(t *testing.T, engine *actors.Engine, c *client.Client) {
		link, remote := newLink(t, engine)
		s := open(t, remote, "a")
		l := acquire(t, s, "L")
		link.dropResponses.Store(true)
		<-l.Context().Done()
		wantEqual(t, "margin", time.Until(l.Deadline()), 250*time.Millisecond)
		wantEqual(t, "cause", context.Cause(l.Context()).Error(), `lock "L", token 1: lease lost: expired`)
		wantLock(t, c, "L", "a")
		time.Sleep(time.Until(l.Deadline()))
		wantLock(t, c, "L", "")
		link.dropResponses.Store(false)
		acquire(t, s, "L")
	})
}

func TestOldKeepAliveResponseDoesNotEndNewLease(t *testing.T) {
	inBubble(t, func(t *testing.T, engine *actors.Engine, _ *client.Client) {
		slow := newClient(t, func(ctx context.Context, req *pb.Request) (*pb.Response, error) {
			if req.GetKeepAlive() != nil {
				defer sleep(ctx, time.Second)
			}
			return engine.RoundTrip(ctx, req)
		})
		s := open(t, slow, "a")
		time.Sleep(defaultTTL/3 + time.Second/2)
		l := acquire(t, s, "L")
		time.Sleep(time.Second)
		check(t, context.Cause(l.Context()))
	})
}

func TestRevokeCancelsContext(t *testing.T) {
	for force, holder := range map[bool]string{false: "a", true: ""} {
		inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
			l := acquire(t, open(t, c, "a"), "L")
			check(t, errorOf(c.Revoke(t.Context(), "L", l.Token(), force)))
			time.Sleep(defaultTTL / 3)
			wantLock(t, c, "L", holder)
			wantError(t, context.Cause(l.Context()), client.ErrLeaseLost, client.ErrRevoked)
			wantError(t, l.Release(t.Context()), client.ErrRevoked)
			wantLock(t, c, "L", "")
		})
	}
}

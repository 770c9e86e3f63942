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

func TestKeepAliveExtendsLease(t *testing.T) {
	inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
		l := acquire(t, open(t, c, "a"), "L")
		extended := l.Extended()
		before := l.Deadline()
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
		earlier := acquire(t, s, "L", client.TTL(time.Hour))
		check(t, earlier.Release(t.Context()))
		l := acquire(t, s, "L", client.TTL(time.Second))
		start := time.Now()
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
		wantMessage(t, context.Cause(l.Context()), `^lock "L", token 1: lease lost: expired: the last keepalive `+
			`succeeded at \S+ \S+, 14.735s earlier; the later ones failed: no response$`)
		wantLock(t, c, "L", "a")
		time.Sleep(time.Until(l.Deadline()))
		wantLock(t, c, "L", "")
		wantEndings(t, c, "L CAUSE_EXPIRED")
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
			_, err := c.Revoke(t.Context(), "L", l.Token(), force)
			check(t, err)
			time.Sleep(defaultTTL / 3)
			wantLock(t, c, "L", holder)
			wantError(t, context.Cause(l.Context()), client.ErrLeaseLost, client.ErrRevoked)
			wantError(t, l.Release(t.Context()), client.ErrRevoked)
			wantLock(t, c, "L", "")
		})
	}
}

func TestOnlyFirstReleaseOrAbandonCounts(t *testing.T) {
	inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
		s := open(t, c, "a")
		l := acquire(t, s, "done", client.MinHold(time.Hour))
		check(t, l.Release(t.Context()))
		check(t, l.Abandon(t.Context()))
		wantLock(t, c, "done", "(min hold)")

		g, err := s.AcquireAll(t.Context(), []string{"group"}, client.MinHold(time.Hour))
		check(t, err)
		check(t, g.Release(t.Context()))
		check(t, g.Abandon(t.Context()))
		wantLock(t, c, "group", "(min hold)")

		l = acquire(t, s, "unused", client.MinHold(time.Hour))
		check(t, l.Abandon(t.Context()))
		check(t, l.Release(t.Context()))
		wantLock(t, c, "unused", "")
	})
}

func TestExpiryNamesItsCause(t *testing.T) {
	for want, failure := range map[string]error{
		"the later ones failed: connection refused$": errors.New("connection refused"),
		"the later ones failed: no such role$":       pb.Errorf(pb.Reason_REASON_PERMISSION_DENIED, "no such role"),
	} {
		inBubble(t, func(t *testing.T, engine *actors.Engine, _ *client.Client) {
			c := newClient(t, func(ctx context.Context, req *pb.Request) (*pb.Response, error) {
				if req.GetKeepAlive() != nil {
					return nil, failure
				}
				return engine.RoundTrip(ctx, req)
			})
			l := acquire(t, open(t, c, "a"), "L")
			<-l.Context().Done()
			wantMessage(t, context.Cause(l.Context()), want)
		})
	}
	inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
		l := acquire(t, open(t, c, "a"), "L", client.TTL(time.Minute))
		<-l.Context().Done()
		wantMessage(t, context.Cause(l.Context()), "expired: its own TTL passed")
	})
}

func TestExpireExplainsAGapThatHasEnded(t *testing.T) {
	inBubble(t, func(t *testing.T, engine *actors.Engine, c *client.Client) {
		link, remote := newLink(t, engine)
		s := open(t, remote, "a")
		l := acquire(t, s, "L")
		link.dropRequests.Store(true)
		time.Sleep(10 * time.Second)
		link.dropRequests.Store(false)
		<-l.Extended()
		l.Expire()
		wantMessage(t, context.Cause(l.Context()), "expired: .* the later ones failed: no response")
		wantLock(t, c, "L", "a")
		check(t, s.Close())
		wantEndings(t, c, "L CAUSE_SESSION_EXPIRED")
	})
}

func TestCloseRecordsOnlyTimedOutLeasesAsExpired(t *testing.T) {
	inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
		s := open(t, c, "a")
		acquire(t, s, "intact")
		l := acquire(t, s, "short", client.TTL(time.Second))
		<-l.Context().Done()
		check(t, s.Close())
		wantEndings(t, c, "short CAUSE_EXPIRED", "intact CAUSE_SESSION_CLOSED")
	})
}

func TestStallIsNoticedBeforeTimersFire(t *testing.T) {
	inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
		const want = "expired: .* this process was stalled for at least 55s"
		s := open(t, c, "a")
		l := acquire(t, s, "A")
		s.Stall(time.Minute)
		wantMessage(t, l.Release(t.Context()), want)

		s = open(t, c, "b")
		err := s.TransactAndClose(t.Context(), func(ctx context.Context, g *client.Group) error {
			_, err := g.Acquire(ctx, "B")
			s.Stall(time.Minute)
			return err
		})
		wantMessage(t, err, want)
		wantEndings(t, c, "A CAUSE_EXPIRED", "B CAUSE_SESSION_EXPIRED")
	})
}

func TestReleaseWithTheContextOfTheWork(t *testing.T) {
	inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
		release := func(ctx context.Context, l *client.Lease) error { return l.Release(ctx) }
		check(t, c.WithLock(t.Context(), "L", release))
		wantEndings(t, c, "L CAUSE_RELEASED")
	})
}

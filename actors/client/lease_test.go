package client_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/admin"
	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

func TestKeepAliveExtendsLease(t *testing.T) {
	inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
		l := acquire(t, open(t, c, "a"), "L")
		extended := client.NextExtension(l)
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
		link, remote := newLink(t, transportOf(engine))
		s := open(t, remote, "a", client.SessionTTL(time.Hour))
		earlier := acquire(t, s, "L", client.ExpireAfter(time.Hour))
		check(t, earlier.Release(t.Context()))
		l := acquire(t, s, "L", client.ExpireAfter(time.Second))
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
		l := acquire(t, s, "A", client.ExpireAfter(time.Second))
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
		link, remote := newLink(t, transportOf(engine))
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
			return transportOf(engine).RoundTrip(ctx, req)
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
			_, err := admin.New(c).Revoke(t.Context(), "L", l.Token(), force)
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

		g, finish := startWork(t, c, client.Lock("group", client.MinHold(time.Hour)))
		check(t, finish())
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
				return transportOf(engine).RoundTrip(ctx, req)
			})
			l := acquire(t, open(t, c, "a"), "L")
			<-l.Context().Done()
			wantMessage(t, context.Cause(l.Context()), want)
		})
	}
	inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
		l := acquire(t, open(t, c, "a"), "L", client.ExpireAfter(time.Minute))
		<-l.Context().Done()
		wantMessage(t, context.Cause(l.Context()), "expired: the time of ExpireAfter passed")
	})
}

func TestExpireExplainsAGapThatHasEnded(t *testing.T) {
	inBubble(t, func(t *testing.T, engine *actors.Engine, c *client.Client) {
		link, remote := newLink(t, transportOf(engine))
		s := open(t, remote, "a")
		l := acquire(t, s, "L")
		link.dropRequests.Store(true)
		time.Sleep(10 * time.Second)
		link.dropRequests.Store(false)
		<-client.NextExtension(l)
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
		l := acquire(t, s, "short", client.ExpireAfter(time.Second))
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

		err := run(t.Context(), c, nil, func(ctx context.Context, g *client.Group) error {
			_, err := g.Acquire(ctx, "B")
			g.Session().Stall(time.Minute)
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

func TestMarginIsATwentiethOfAShortLease(t *testing.T) {
	for name, test := range map[string]struct{ session, lease time.Duration }{
		"short lease":   {time.Hour, 2 * time.Second},
		"short session": {2 * time.Second, time.Hour},
	} {
		t.Run(name, func(t *testing.T) {
			withSpy(t, func(t *testing.T, spy *spy, _ *client.Client) {
				spy.on("keep_alive", loseRequest)
				s := open(t, spy.client, "a", client.SessionTTL(test.session))
				l := acquire(t, s, "L", client.ExpireAfter(test.lease))
				<-l.Context().Done()
				wantEqual(t, "margin", time.Until(l.Deadline()), 100*time.Millisecond)
			})
		})
	}
}

func TestDeadlineStaysOnceTheContextIsCanceled(t *testing.T) {
	inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
		l := acquire(t, open(t, c, "a"), "L")
		deadline := l.Deadline()
		l.Expire()
		acquire(t, open(t, c, "b"), "L") // although the keepalives continue
		wantEqual(t, "deadline", l.Deadline(), deadline)
		wantEqual(t, "delay of the next grant", time.Since(deadline), 0)
	})
}

func TestExtendedWakesEveryCallerOnlyForALaterDeadline(t *testing.T) {
	withSpy(t, func(t *testing.T, spy *spy, _ *client.Client) {
		s := open(t, spy.client, "a", client.SessionTTL(time.Hour))
		l := acquire(t, s, "L", client.ExpireAfter(10*time.Second))
		first, second := client.NextExtension(l), client.NextExtension(l)
		check(t, l.Renew(t.Context(), time.Second))
		wantEqual(t, "closed without an extension", isClosed(first), false)

		// The response to the keepalive at 5 s has the old deadline, and arrives after the renewal.
		spy.next("keep_alive", spy.delayResponse(1500*time.Millisecond))
		spy.next("renew", spy.delayResponse(time.Second/4))
		time.Sleep(6 * time.Second)
		check(t, l.Renew(t.Context(), 100*time.Second))
		wantEqual(t, "both closed", isClosed(first) && isClosed(second), true)
		time.Sleep(time.Second)
		wantEqual(t, "deadline", l.Deadline().Sub(spy.start), 105900*time.Millisecond)
		wantEqual(t, "the next channel is closed", isClosed(client.NextExtension(l)), false)
	})
}

func TestRenewWithoutResponse(t *testing.T) {
	withSpy(t, func(t *testing.T, spy *spy, _ *client.Client) {
		l := acquire(t, open(t, spy.client, "a"), "L", client.ExpireAfter(10*time.Second))
		spy.on("renew", loseRequest)
		err := l.Renew(timeout(t, time.Second), time.Minute)
		wantMessage(t, err, `^renew "L": context deadline exceeded$`)
		check(t, l.Context().Err())

		err = l.Renew(timeout(t, time.Hour), time.Minute)
		wantError(t, err, client.ErrLeaseLost)
		wantOtherError(t, err, client.ErrRevoked)
		wantEqual(t, "time until the deadline", time.Until(l.Deadline()), 250*time.Millisecond)
	})
}

func TestRenewWaitsBrieflyForTheCauseOfARevocation(t *testing.T) {
	withSpy(t, func(t *testing.T, spy *spy, c *client.Client) {
		l := acquire(t, open(t, spy.client, "a", client.SessionTTL(time.Hour)), "L", client.ExpireAfter(time.Hour))
		revoke(t, c, l, false)
		spy.on("keep_alive", loseRequest)
		took := elapsed(func() { wantError(t, l.Renew(t.Context(), time.Hour), client.ErrRevoked) })
		wantEqual(t, "time in Renew", took, 2*time.Second)
	})
}

func TestReleaseIsNoLoss(t *testing.T) {
	withSpy(t, func(t *testing.T, spy *spy, _ *client.Client) {
		s := open(t, spy.client, "a")
		l := acquire(t, s, "L")
		spy.on("release", func(ctx context.Context, req *pb.Request) (*pb.Response, error) {
			wantError(t, l.Context().Err(), context.Canceled) // before the lock passes on
			return transportOf(spy.engine).RoundTrip(ctx, req)
		})
		check(t, l.Release(t.Context()))
		l.Expire()
		time.Sleep(time.Minute)
		check(t, s.Close())
		wantOtherError(t, context.Cause(l.Context()), client.ErrLeaseLost)
		check(t, l.Release(t.Context()))
		spy.wantSent(t, "release", "[0s]")
		wantEqual(t, "log", spy.log.String(), "")
	})
}

func TestFailedReleaseContinuesInBackground(t *testing.T) {
	denied := refuse(pb.Reason_REASON_PERMISSION_DENIED)
	withSpy(t, func(t *testing.T, spy *spy, c *client.Client) {
		s := open(t, spy.client, "a", client.SessionTTL(time.Hour))
		spy.next("release", denied, denied, denied)
		wantError(t, acquire(t, s, "rejected").Release(t.Context()), client.ErrPermissionDenied)
		time.Sleep(time.Minute)
		spy.wantSent(t, "release", "[0s 0s 2s 4s]")
		wantLock(t, c, "rejected", "")

		wantError(t, acquire(t, s, "canceled").Release(canceledContext()), context.Canceled)
		wantLock(t, c, "canceled", "")

		lost := acquire(t, s, "lost")
		lost.Expire()
		for range 2 {
			wantError(t, lost.Release(canceledContext()), client.ErrLeaseLost)
		}
		wantLock(t, c, "lost", "")
	})
}

func TestReleaseWithTheContextOfTheWorkWaitsALimitedTime(t *testing.T) {
	withSpy(t, func(t *testing.T, spy *spy, _ *client.Client) {
		l := acquire(t, open(t, spy.client, "a"), "L")
		spy.on("release", loseRequest)
		took := elapsed(func() { wantError(t, l.Release(l.Context()), context.DeadlineExceeded) })
		wantEqual(t, "time in Release", took, 5*time.Second)
	})
}

func TestAbandonClearsTheMinHoldOfAnEndedLease(t *testing.T) {
	inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
		l := acquire(t, open(t, c, "a"), "L", client.ExpireAfter(time.Second), client.MinHold(time.Hour))
		time.Sleep(time.Minute)
		wantLock(t, c, "L", "(min hold)")
		wantError(t, l.Abandon(t.Context()), client.ErrLeaseLost)
		wantLock(t, c, "L", "")
	})
}

func TestNewGrantEndsAnEarlierLeaseOnTheSameLock(t *testing.T) {
	inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
		s := open(t, c, "a")
		earlier := acquire(t, s, "L")
		revoke(t, c, earlier, true)
		l := acquire(t, s, "L")
		wantError(t, context.Cause(earlier.Context()), client.ErrLeaseLost, client.ErrRevoked)

		wantError(t, earlier.Abandon(t.Context()), client.ErrRevoked)
		time.Sleep(time.Minute)
		check(t, context.Cause(l.Context()))
		check(t, l.Release(t.Context()))
		wantLock(t, c, "L", "")
	})
}

func TestLeaseThatEndsDuringAStallWasNotRevoked(t *testing.T) {
	ctx := context.Background()
	for name, notice := range map[string]func(*client.Session, *client.Lease){
		"the lease is gone":   func(_ *client.Session, l *client.Lease) { _ = l.Renew(ctx, time.Hour) },
		"the session is gone": func(s *client.Session, _ *client.Lease) { _, _ = s.Acquire(ctx, "M") },
		"the session closes":  func(s *client.Session, _ *client.Lease) { _ = s.Close() },
	} {
		t.Run(name, func(t *testing.T) {
			withSpy(t, func(t *testing.T, spy *spy, _ *client.Client) {
				s := open(t, spy.client, "a")
				l := acquire(t, s, "L")
				spy.on("renew", refuse(pb.Reason_REASON_LEASE_NOT_FOUND))
				spy.on("acquire", refuse(pb.Reason_REASON_SESSION_NOT_FOUND))
				s.Stall(time.Minute)
				notice(s, l)
				wantMessage(t, context.Cause(l.Context()), "lease lost: expired: .* stalled for at least 55s$")
				check(t, s.Close())
			})
		})
	}
}

// The remaining time in a grant counts from the start of the poll.
func TestWaitDoesNotWidenTheMargin(t *testing.T) {
	inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
		acquire(t, open(t, c, "other"), "L", client.ExpireAfter(4*time.Second))
		l := acquire(t, open(t, c, "a"), "L", client.ExpireAfter(2*time.Second))
		<-l.Context().Done()
		wantEqual(t, "margin", time.Until(l.Deadline()), 100*time.Millisecond)
	})
}

func TestReleaseOfAnEndedLeaseSendsNothing(t *testing.T) {
	withSpy(t, func(t *testing.T, spy *spy, c *client.Client) {
		s := open(t, spy.client, "a")
		expired := acquire(t, s, "A", client.ExpireAfter(time.Second))
		revoked := acquire(t, s, "B")
		revoke(t, c, revoked, true)
		time.Sleep(2 * time.Second)
		wantError(t, expired.Release(t.Context()), client.ErrLeaseLost)
		time.Sleep(4 * time.Second)
		wantError(t, revoked.Release(t.Context()), client.ErrRevoked)
		spy.wantSent(t, "release", "[999ms]") // at the deadline of the first
	})
}

func TestReleaseFailsIfTheSessionIsGone(t *testing.T) {
	withSpy(t, func(t *testing.T, spy *spy, _ *client.Client) {
		spy.on("release", refuse(pb.Reason_REASON_SESSION_NOT_FOUND))
		s := open(t, spy.client, "a")
		wantError(t, acquire(t, s, "L").Release(t.Context()), client.ErrLeaseLost)
		check(t, s.Close()) // the release has reported the loss
	})
}

func TestRevokedLeaseIsNotRecordedAsExpired(t *testing.T) {
	withSpy(t, func(t *testing.T, spy *spy, c *client.Client) {
		l := acquire(t, open(t, spy.client, "a"), "L")
		revoke(t, c, l, false)
		<-l.Context().Done()
		l.Expire()
		wantError(t, l.Release(t.Context()), client.ErrRevoked)
		requests, _ := spy.sent("release")
		wantEqual(t, "expired", requests[0].GetRelease().Expired, false)
	})
}

package client_test

import (
	"context"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

func TestKeepAliveSchedule(t *testing.T) {
	denied := refuse(pb.Reason_REASON_PERMISSION_DENIED)
	for name, test := range map[string]struct {
		ttl, length time.Duration
		first       transportFunc
		want        string
	}{
		"a third of the TTL":  {3 * time.Second, 3 * time.Second, nil, "[1s 2s 3s]"},
		"at most 5 s":         {time.Hour, 15 * time.Second, nil, "[5s 10s 15s]"},
		"lost":                {time.Hour, 15 * time.Second, loseRequest, "[5s 7s 12s]"},
		"lost with short TTL": {6 * time.Second, 5 * time.Second, loseRequest, "[2s 2.75s 4.75s]"},
		"lost with tiny TTL":  {300 * time.Millisecond, 300 * time.Millisecond, loseRequest, "[100ms 200ms 300ms]"},
		"rejected":            {time.Hour, 15 * time.Second, denied, "[5s 7s 12s]"},
	} {
		t.Run(name, func(t *testing.T) {
			withSpy(t, func(t *testing.T, spy *spy, _ *client.Client) {
				if test.first != nil {
					spy.next("keep_alive", test.first)
				}
				s := open(t, spy.client, "a", client.SessionTTL(test.ttl))
				time.Sleep(test.length)
				spy.wantSent(t, "keep_alive", test.want)
				check(t, s.Close())
				time.Sleep(time.Minute)
				spy.wantSent(t, "keep_alive", test.want)
			})
		})
	}
}

func TestKeepAlivesCountFromSendTime(t *testing.T) {
	withSpy(t, func(t *testing.T, spy *spy, _ *client.Client) {
		spy.on("open_session", spy.delayResponse(time.Second))
		spy.on("keep_alive", spy.delayResponse(time.Second))
		l := acquire(t, open(t, spy.client, "a"), "L")
		time.Sleep(11 * time.Second)
		spy.wantSent(t, "keep_alive", "[5s 10s]")
		wantEqual(t, "deadline", l.Deadline().Sub(spy.start), 10*time.Second+defaultTTL*999/1000)
	})
}

func TestKeepAliveProblemsAreLoggedOnce(t *testing.T) {
	denied := refuse(pb.Reason_REASON_PERMISSION_DENIED)
	const resumed = `"keepalives have resumed after a gap" session=a gap="the last keepalive succeeded at `
	for name, test := range map[string]struct {
		faults []transportFunc
		want   []string // one for each line
	}{
		"none":          {},
		"brief failure": {faults: []transportFunc{failWith(io.EOF)}},
		"lost": {
			[]transportFunc{loseRequest, loseRequest},
			[]string{`"a keepalive is overdue" session=a error="no response"`, resumed},
		},
		"rejected": {
			[]transportFunc{denied, denied},
			[]string{`"the service rejects keepalives" session=a error=injected`, resumed},
		},
	} {
		t.Run(name, func(t *testing.T) {
			withSpy(t, func(t *testing.T, spy *spy, _ *client.Client) {
				s := open(t, spy.client, "a")
				acquire(t, s, "L")
				for range 2 { // the second episode is like the first
					before := len(spy.log.String())
					spy.next("keep_alive", test.faults...)
					time.Sleep(time.Minute)
					log := spy.log.String()[before:]
					wantEqual(t, "lines in "+log, strings.Count(log, "\n"), len(test.want))
					for _, want := range test.want {
						wantEqual(t, fmt.Sprintf("%q contains %q", log, want), strings.Contains(log, want), true)
					}
				}
				check(t, s.Close())
				wantEqual(t, "Close logs a loss", strings.Contains(spy.log.String(), "lease lost"), false)
			})
		})
	}
}

func TestExpiryOmitsEarlierProblems(t *testing.T) {
	withSpy(t, func(t *testing.T, spy *spy, _ *client.Client) {
		s := open(t, spy.client, "a")
		first := acquire(t, s, "A")
		second := acquire(t, s, "B")
		s.Stall(4 * time.Second)
		spy.next("keep_alive", refuse(pb.Reason_REASON_PERMISSION_DENIED))
		time.Sleep(time.Minute)
		first.Expire()
		wantMessage(t, context.Cause(first.Context()), "expired: it was not extended in time$")
		spy.on("keep_alive", loseRequest)
		<-second.Context().Done()
		wantMessage(t, context.Cause(second.Context()), "earlier; the later ones failed: no response$")
	})
}

// "lkactor run" may call Expire only when its job has stopped, several keepalives after the stall.
func TestExpiryNamesARecentStall(t *testing.T) {
	inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
		s := open(t, c, "a")
		l := acquire(t, s, "L")
		s.Stall(4 * time.Second)
		time.Sleep(16 * time.Second)
		l.Expire()
		wantMessage(t, context.Cause(l.Context()), "stalled for at least 4s$")
	})
}

func TestExpiryNamesAStallDuringAKeepAlive(t *testing.T) {
	withSpy(t, func(t *testing.T, spy *spy, _ *client.Client) {
		s := open(t, spy.client, "a")
		l := acquire(t, s, "L")
		spy.on("keep_alive", spy.delayResponse(7*time.Second))
		time.Sleep(6 * time.Second)
		s.StallCall(4 * time.Second)
		<-client.NextExtension(l)
		l.Expire()
		wantMessage(t, context.Cause(l.Context()), "stalled for at least 4s$")
	})
}

func TestExpiryOmitsAStallBeforeASuccessfulRetry(t *testing.T) {
	withSpy(t, func(t *testing.T, spy *spy, _ *client.Client) {
		s := open(t, spy.client, "a")
		l := acquire(t, s, "L")
		spy.next("keep_alive", loseRequest)
		time.Sleep(6 * time.Second)
		s.StallCall(4 * time.Second)
		<-client.NextExtension(l)
		spy.on("keep_alive", loseRequest)
		<-l.Context().Done()
		wantMessage(t, context.Cause(l.Context()), "earlier; the later ones failed: no response$")
	})
}

func TestExpiryNamesBothAStallAndARejection(t *testing.T) {
	withSpy(t, func(t *testing.T, spy *spy, _ *client.Client) {
		s := open(t, spy.client, "a")
		l := acquire(t, s, "L")
		s.Stall(4 * time.Second)
		spy.next("keep_alive", refuse(pb.Reason_REASON_PERMISSION_DENIED))
		time.Sleep(6 * time.Second)
		spy.on("keep_alive", loseRequest)
		<-l.Context().Done()
		wantMessage(t, context.Cause(l.Context()), "stalled for at least 4s; the later ones failed: injected$")
	})
}

func TestExpiryNamesKeepAlivesBeforeOwnTTL(t *testing.T) {
	withSpy(t, func(t *testing.T, spy *spy, _ *client.Client) {
		spy.on("keep_alive", loseRequest)
		l := acquire(t, open(t, spy.client, "a"), "L", client.ExpireAfter(time.Hour))
		<-l.Context().Done()
		wantMessage(t, context.Cause(l.Context()), "the later ones failed: no response$")
	})
}

// The keepalive at 5 s is answered at 6.5 s, and describes the session as it was before 6 s.
func TestOldKeepAliveResponseDoesNotAffectLaterGrant(t *testing.T) {
	t.Run("the request was queued", func(t *testing.T) {
		withSpy(t, func(t *testing.T, spy *spy, c *client.Client) {
			spy.next("keep_alive", spy.delayResponse(1500*time.Millisecond))
			acquire(t, open(t, c, "other"), "L", client.ExpireAfter(6*time.Second))
			l := acquire(t, open(t, spy.client, "a"), "L")
			time.Sleep(2 * time.Second)
			check(t, context.Cause(l.Context()))
		})
	})
	t.Run("an earlier lease was revoked", func(t *testing.T) {
		withSpy(t, func(t *testing.T, spy *spy, c *client.Client) {
			spy.next("keep_alive", spy.delayResponse(1500*time.Millisecond))
			s := open(t, spy.client, "a")
			earlier := acquire(t, s, "L")
			revoke(t, c, earlier, false)
			time.Sleep(6 * time.Second)
			check(t, earlier.Release(t.Context()))
			l := acquire(t, s, "L")
			time.Sleep(2 * time.Second)
			check(t, context.Cause(l.Context()))
		})
	})
	t.Run("the session was a victim", func(t *testing.T) {
		withSpy(t, func(t *testing.T, spy *spy, c *client.Client) {
			spy.next("keep_alive", spy.delayResponse(1500*time.Millisecond))
			s, held := aboutToDeadlock(t, c, spy.client)
			_, err := s.Acquire(t.Context(), "A")
			wantError(t, err, client.ErrDeadlock)
			time.Sleep(6 * time.Second)
			wantError(t, held.Release(t.Context()), client.ErrDeadlock)
			l := acquire(t, s, "L")
			time.Sleep(2 * time.Second)
			check(t, context.Cause(l.Context()))
		})
	})
}

func TestKeepAliveEndsOnlyTheMissingLease(t *testing.T) {
	withSpy(t, func(t *testing.T, spy *spy, c *client.Client) {
		acquire(t, open(t, c, "other"), "busy")
		s := open(t, spy.client, "a")
		leases := []*client.Lease{acquire(t, s, "C"), acquire(t, s, "B"), acquire(t, s, "A")}
		enqueue(t, s, "busy")
		revoke(t, c, leases[1], true)
		time.Sleep(6 * time.Second)
		wantMessage(t, context.Cause(leases[1].Context()), "revoked by force$")
		time.Sleep(time.Minute)
		check(t, leases[0].Context().Err())
		check(t, leases[2].Context().Err())
		wantEqual(t, "logged losses", strings.Count(spy.log.String(), `WARN msg="lease lost" session=a lock=B`), 1)
		check(t, s.Close()) // the lease has reported its loss
	})
}

// docs/start/concepts.md lists these outages. The worst one begins just before a keepalive.
func TestLeaseSurvivesOutage(t *testing.T) {
	for _, test := range []struct {
		ttl, outage time.Duration
		survives    bool
	}{
		{defaultTTL, 9 * time.Second, true},
		{defaultTTL, 10 * time.Second, false},
		{2 * time.Minute, 114 * time.Second, true},
		{2 * time.Minute, 115 * time.Second, false},
	} {
		withSpy(t, func(t *testing.T, spy *spy, _ *client.Client) {
			l := acquire(t, open(t, spy.client, "a", client.SessionTTL(test.ttl)), "L")
			time.Sleep(5*time.Second - time.Millisecond)
			spy.on("keep_alive", failWith(io.EOF))
			time.Sleep(test.outage)
			spy.on("keep_alive", nil)
			time.Sleep(test.ttl)
			wantEqual(t, fmt.Sprint("survives ", test.outage), l.Context().Err() == nil, test.survives)
		})
	}
}

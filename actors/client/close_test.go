package client_test

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/admin"
	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

func TestN3_CloseReportsForcedRevocation(t *testing.T) {
	inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
		err := c.WithLock(t.Context(), "L", func(ctx context.Context, l *client.Lease) error {
			_, err := admin.New(c).Revoke(ctx, "L", l.Token(), true)
			return err
		})
		wantError(t, err, client.ErrLeaseLost, client.ErrRevoked)

		s := open(t, c, "a")
		acquire(t, s, "A")
		l := acquire(t, s, "B")
		_, err = admin.New(c).Revoke(t.Context(), "B", l.Token(), true)
		check(t, err)
		wantMessage(t, s.Close(), `^close session "a": lock "B", token 1: lease lost: revoked by force$`)
	})
}

func TestN3_CloseReportsNoLossWithoutProof(t *testing.T) {
	cases := map[string]func(send func() *pb.Response) *pb.Response{
		"duplicate": func(send func() *pb.Response) *pb.Response {
			send()
			return send()
		},
		"expiry after the work": func(send func() *pb.Response) *pb.Response {
			time.Sleep(1500 * time.Millisecond)
			return send()
		},
	}
	for name, sendClose := range cases {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, engine *actors.Engine, _ *client.Client) {
				c := newClient(t, func(ctx context.Context, req *pb.Request) (*pb.Response, error) {
					if req.GetCloseSession() == nil {
						return transportOf(engine).RoundTrip(ctx, req)
					}
					send := func() *pb.Response {
						resp, _ := transportOf(engine).RoundTrip(ctx, req)
						return resp
					}
					return sendClose(send), nil
				})
				work := func(context.Context, *client.Lease) error { return nil }
				err := c.WithLock(t.Context(), "L", work, client.ExpireAfter(time.Second))
				check(t, err)
			})
		})
	}
}

// A revoked lease protects its holder until it ends.
func TestN3_WorkThatEndsBeforeAGentleRevocationSucceeds(t *testing.T) {
	inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
		err := c.WithLock(t.Context(), "L", func(ctx context.Context, l *client.Lease) error {
			_, err := admin.New(c).Revoke(ctx, "L", l.Token(), false)
			return err
		})
		check(t, err)
	})
}

// startSlowJob starts a job that holds L and needs the given time to stop.
func startSlowJob(t *testing.T, c *client.Client, ttl, stopTime time.Duration) <-chan error {
	result := make(chan error, 1)
	go func() {
		_, err := c.Run(t.Context(), client.Job{Name: "a", TTL: ttl}, func(ctx context.Context, g *client.Group) error {
			_, err := g.Acquire(ctx, "L")
			<-ctx.Done()
			time.Sleep(stopTime)
			return err
		})
		result <- err
	}()
	synctest.Wait()
	return result
}

func TestCloseWaitsForRunningFunction(t *testing.T) {
	inBubble(t, func(t *testing.T, engine *actors.Engine, c *client.Client) {
		const stopTime = 4 * time.Second
		closing := newClient(t, transportOf(engine).RoundTrip)
		// The TTL is shorter than the wait, so the keepalives have to continue.
		result := startSlowJob(t, closing, time.Second, stopTime)
		next := enqueue(t, open(t, c, "b"), "L")
		began := time.Now()
		go func() {
			err := closing.Close()
			wantError(t, err, nil)
		}()
		check(t, <-next)
		wantEqual(t, "time until the next grant", time.Since(began), stopTime)
		wantError(t, <-result, client.ErrClosed)
	})
}

func TestCloseLeavesSessionOfStuckFunctionToExpire(t *testing.T) {
	inBubble(t, func(t *testing.T, engine *actors.Engine, c *client.Client) {
		closing := newClient(t, transportOf(engine).RoundTrip)
		result := startSlowJob(t, closing, defaultTTL, time.Hour)
		wantMessage(t, closing.Close(), "still running")
		wantLock(t, c, "L", "a")
		time.Sleep(defaultTTL)
		wantEndings(t, c, "L CAUSE_SESSION_EXPIRED")
		wantError(t, <-result, client.ErrClosed)
	})
}

func TestCloseCancelsFunctionWithoutLeases(t *testing.T) {
	inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
		wait := func(ctx context.Context, _ *client.Group) error {
			<-ctx.Done()
			return context.Cause(ctx)
		}
		go func() {
			err := run(t.Context(), c, nil, wait)
			wantError(t, err, client.ErrClosed)
		}()
		synctest.Wait()
		check(t, c.Close())
		wantError(t, run(t.Context(), c, nil, wait), client.ErrClosed)
	})
}

func TestDetachedSessionLivesOnInAnotherClient(t *testing.T) {
	inBubble(t, func(t *testing.T, engine *actors.Engine, c *client.Client) {
		first := newClient(t, transportOf(engine).RoundTrip)
		s := open(t, first, "a")
		l := acquire(t, s, "L")
		s.Detach()
		check(t, s.Close())
		check(t, first.Close())
		wantError(t, context.Cause(l.Context()), context.Canceled)
		for range 3 {
			time.Sleep(defaultTTL - time.Second)
			_, err := extendSession(t.Context(), c, s.ID(), 0)
			check(t, err)
		}
		req := &pb.CloseSessionRequest{SessionId: s.ID()}
		resp, err := c.Do(t.Context(), &pb.Request{Op: &pb.Request_CloseSession{CloseSession: req}})
		check(t, err)
		wantEqual(t, "leases that were closed", len(resp.GetCloseSession().Leases), 1)
		_, err = extendSession(t.Context(), c, s.ID(), 0)
		wantError(t, err, client.ErrSessionNotFound)
	})
}

func TestCloseReportsRevocationThatCameAfterTheContextEnded(t *testing.T) {
	inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
		s := open(t, c, "a")
		l := acquire(t, s, "L")
		l.Expire()
		_, err := admin.New(c).Revoke(t.Context(), "L", l.Token(), true)
		check(t, err)
		time.Sleep(defaultTTL / 2) // a keepalive finds the lease gone
		wantError(t, s.Close(), client.ErrLeaseLost, client.ErrRevoked)
	})
}

func TestConcurrentClosesWaitForWithLock(t *testing.T) {
	inBubble(t, func(t *testing.T, engine *actors.Engine, c *client.Client) {
		closing := newClient(t, transportOf(engine).RoundTrip)
		go closing.WithLock(t.Context(), "L", func(ctx context.Context, _ *client.Lease) error {
			<-ctx.Done()
			time.Sleep(time.Second)
			return nil
		})
		synctest.Wait()
		go closing.Close()
		synctest.Wait()
		wantEndings(t, c)
		check(t, closing.Close())
		wantEndings(t, c, "L CAUSE_SESSION_CLOSED")
	})
}

func TestClientClosesItsSessionsConcurrently(t *testing.T) {
	withSpy(t, func(t *testing.T, spy *spy, _ *client.Client) {
		for _, name := range []string{"a", "b", "c"} {
			open(t, spy.client, name)
		}
		spy.on("close_session", loseRequest)
		var err error
		wantEqual(t, "time in Close", elapsed(func() { err = spy.client.Close() }), 5*time.Second)
		for _, name := range []string{"a", "b", "c"} {
			wantMessage(t, err, `close session "`+name+`": context deadline exceeded`)
		}
		wantEqual(t, "second result", spy.client.Close(), err)
	})
}

func TestClientCloseFailsPendingAndLaterCalls(t *testing.T) {
	withSpy(t, func(t *testing.T, spy *spy, _ *client.Client) {
		getLock := func() error {
			_, err := admin.New(spy.client).GetLock(timeout(t, time.Minute), "L")
			return err
		}
		spy.on("get_lock", loseRequest)
		pending := inBackground(getLock)

		// The second session opens while Close is waiting for the first.
		open(t, spy.client, "a")
		spy.on("close_session", spy.delayResponse(time.Second))
		spy.on("open_session", spy.delayResponse(time.Second/2))
		opening := inBackground(func() error {
			_, err := spy.client.NewSession(t.Context(), "b")
			return err
		})
		check(t, spy.client.Close())
		wantError(t, <-opening, client.ErrClosed)
		wantError(t, <-pending, client.ErrClosed)
		spy.on("get_lock", nil)
		wantError(t, getLock(), client.ErrClosed)
	})
}

func TestClientForgetsSessionsThatHaveEnded(t *testing.T) {
	inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
		check(t, open(t, c, "closed").Close())
		open(t, c, "detached").Detach()
		_, err := admin.New(c).RevokeSession(t.Context(), open(t, c, "revoked").ID(), true)
		check(t, err)
		open(t, c, "open")
		time.Sleep(defaultTTL)
		wantEqual(t, "sessions", c.NumSessions(), 1)
	})
}

func TestCloseWaitsForTheServiceForOneTTL(t *testing.T) {
	for ttl, want := range map[time.Duration]time.Duration{
		500 * time.Millisecond: time.Second,
		3 * time.Second:        3 * time.Second,
		time.Hour:              5 * time.Second,
	} {
		withSpy(t, func(t *testing.T, spy *spy, _ *client.Client) {
			s := open(t, spy.client, "a", client.SessionTTL(ttl))
			spy.on("close_session", loseRequest)
			took := elapsed(func() {
				wantError(t, s.Close(), context.DeadlineExceeded)
				wantError(t, s.Close(), context.DeadlineExceeded)
			})
			wantEqual(t, "time in Close", took, want)
			wantError(t, s.Err(), client.ErrClosed)
		})
	}
}

func TestCloseWaitsFiveSecondsForAllFunctions(t *testing.T) {
	for slowest, wantErr := range map[time.Duration]bool{3 * time.Second: false, time.Minute: true} {
		inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
			s := open(t, c, "a")
			l := acquire(t, s, "L")
			for _, stopTime := range []time.Duration{time.Second, slowest} {
				inBackground(func() error {
					return run(t.Context(), c, nil, func(ctx context.Context, _ *client.Group) error {
						<-ctx.Done()
						time.Sleep(stopTime)
						return nil
					})
				})
			}
			closed := inBackground(c.Close)
			wantError(t, context.Cause(l.Context()), client.ErrClosed)
			_, err := s.Acquire(t.Context(), "M")
			wantError(t, err, client.ErrClosed)
			took := elapsed(func() { err = <-closed })
			wantEqual(t, "time in Close", took, min(slowest, 5*time.Second))
			wantEqual(t, "Close failed", err != nil, wantErr)
			time.Sleep(slowest)
		})
	}
}

func TestCloseReportsOnlyLossesThatTheHolderCouldNotKnow(t *testing.T) {
	withSpy(t, func(t *testing.T, spy *spy, c *client.Client) {
		s := open(t, spy.client, "a")
		warned := []*client.Lease{acquire(t, s, "first"), acquire(t, s, "second")}
		released := acquire(t, s, "released")
		for _, l := range warned {
			revoke(t, c, l, false)
		}
		released.Expire()
		revoke(t, c, released, true)
		for _, l := range warned {
			time.Sleep(6 * time.Second) // a keepalive reveals the revocations so far
			revoke(t, c, l, true)
		}
		wantError(t, released.Release(t.Context()), client.ErrLeaseLost)
		for _, lock := range []string{"C", "A", "D", "B"} {
			revoke(t, c, acquire(t, s, lock), true)
		}
		wantMessage(t, s.Close(), `^close session "a": lock "A".*\nlock "B".*\nlock "C".*\nlock "D".*force$`)
		wantEqual(t, "logged losses", strings.Count(spy.log.String(), "revoked by force"), 5)
	})
}

func TestCloseReportsForcedRevocationOfLeaseThatWasGivenUp(t *testing.T) {
	for _, reachable := range []bool{true, false} {
		withSpy(t, func(t *testing.T, spy *spy, c *client.Client) {
			s := open(t, spy.client, "a")
			l := acquire(t, s, "L")
			l.Expire()
			revoke(t, c, l, true)
			if !reachable {
				time.Sleep(defaultTTL / 2) // a keepalive finds the lease gone
				spy.on("close_session", loseRequest)
			}
			wantError(t, s.Close(), client.ErrLeaseLost, client.ErrRevoked)
		})
	}
}

func TestCloseSucceedsIfTheServiceHasNoSession(t *testing.T) {
	withSpy(t, func(t *testing.T, spy *spy, _ *client.Client) {
		spy.on("close_session", refuse(pb.Reason_REASON_SESSION_NOT_FOUND))
		check(t, open(t, spy.client, "a").Close())
	})
}

func TestCloseWithoutLeasesIsNoExpiry(t *testing.T) {
	withSpy(t, func(t *testing.T, spy *spy, _ *client.Client) {
		check(t, open(t, spy.client, "a").Close())
		requests, _ := spy.sent("close_session")
		wantEqual(t, "expired", requests[0].GetCloseSession().Expired, false)
	})
}

func TestCloseFinishesAnAbandonFirst(t *testing.T) {
	withSpy(t, func(t *testing.T, spy *spy, c *client.Client) {
		s := open(t, spy.client, "a")
		l := acquire(t, s, "L", client.MinHold(time.Hour))
		spy.next("release", loseRequest, loseRequest)
		wantError(t, l.Abandon(canceledContext()), context.Canceled)
		synctest.Wait()
		check(t, s.Close())
		wantLock(t, c, "L", "")
	})
}

// Closing the session would leave a minimum hold at once, and the caller would not be told.
func TestCloseFailsIfAnAbandonIsRejected(t *testing.T) {
	withSpy(t, func(t *testing.T, spy *spy, _ *client.Client) {
		s := open(t, spy.client, "a")
		spy.on("release", refuse(pb.Reason_REASON_PERMISSION_DENIED))
		_ = acquire(t, s, "L", client.MinHold(time.Hour)).Abandon(t.Context())
		wantError(t, s.Close(), client.ErrPermissionDenied)
	})
}

func TestDetachedSessionExpiresAfterItsTTL(t *testing.T) {
	for raised, want := range map[time.Duration]time.Duration{0: defaultTTL, time.Hour: time.Hour} {
		inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
			s := open(t, c, "a")
			acquire(t, s, "L")
			s.Detach()
			wantError(t, <-startAcquire(t.Context(), s, "M"), client.ErrClosed)
			leases, err := extendSession(t.Context(), c, s.ID(), raised)
			check(t, err)
			wantEqual(t, "leases", len(leases), 1)
			wantEqual(t, "wait", elapsed(func() { acquire(t, open(t, c, "b"), "L") }), want)
		})
	}
}

// extendSession sends a keepalive for a detached session, and returns its leases.
func extendSession(ctx context.Context, c *client.Client, id string, ttl time.Duration) ([]*pb.Lease, error) {
	req := &pb.KeepAliveRequest{SessionId: id}
	if ttl != 0 {
		req.Ttl = durationpb.New(ttl)
	}
	resp, err := c.Do(ctx, &pb.Request{Op: &pb.Request_KeepAlive{KeepAlive: req}})
	return resp.GetKeepAlive().GetLeases(), err
}

package client_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

func TestN3_CloseReportsForcedRevocation(t *testing.T) {
	inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
		err := c.WithLock(t.Context(), "L", func(ctx context.Context, l *client.Lease) error {
			_, err := c.Revoke(ctx, "L", l.Token(), true)
			return err
		})
		wantError(t, err, client.ErrLeaseLost, client.ErrRevoked)

		s := open(t, c, "a")
		acquire(t, s, "A")
		l := acquire(t, s, "B")
		_, err = c.Revoke(t.Context(), "B", l.Token(), true)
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
						return engine.RoundTrip(ctx, req)
					}
					send := func() *pb.Response {
						resp, _ := engine.RoundTrip(ctx, req)
						return resp
					}
					return sendClose(send), nil
				})
				work := func(context.Context, *client.Lease) error { return nil }
				err := c.WithLock(t.Context(), "L", work, client.TTL(time.Second))
				check(t, err)
			})
		})
	}
}

// A revoked lease protects its holder until it ends.
func TestN3_WorkThatEndsBeforeAGentleRevocationSucceeds(t *testing.T) {
	inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
		err := c.WithLock(t.Context(), "L", func(ctx context.Context, l *client.Lease) error {
			_, err := c.Revoke(ctx, "L", l.Token(), false)
			return err
		})
		check(t, err)
	})
}

// startSlowJob starts a job that holds L and needs the given time to stop.
func startSlowJob(t *testing.T, s *client.Session, stopTime time.Duration) <-chan error {
	result := make(chan error, 1)
	go func() {
		result <- s.Transact(t.Context(), func(ctx context.Context, g *client.Group) error {
			_, err := g.Acquire(ctx, "L")
			<-ctx.Done()
			time.Sleep(stopTime)
			return err
		})
	}()
	synctest.Wait()
	return result
}

func TestCloseWaitsForRunningFunction(t *testing.T) {
	inBubble(t, func(t *testing.T, engine *actors.Engine, c *client.Client) {
		const stopTime = 4 * time.Second
		closing := newClient(t, engine.RoundTrip)
		// The TTL is shorter than the wait, so the keepalives have to continue.
		s := open(t, closing, "a", client.SessionTTL(time.Second))
		result := startSlowJob(t, s, stopTime)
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
		closing := newClient(t, engine.RoundTrip)
		result := startSlowJob(t, open(t, closing, "a"), time.Hour)
		wantMessage(t, closing.Close(), "still running")
		wantLock(t, c, "L", "a")
		time.Sleep(defaultTTL)
		wantEndings(t, c, "L CAUSE_SESSION_EXPIRED")
		wantError(t, <-result, client.ErrClosed)
	})
}

func TestCloseCancelsFunctionWithoutLeases(t *testing.T) {
	inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
		s := open(t, c, "a")
		wait := func(ctx context.Context, _ *client.Group) error {
			<-ctx.Done()
			return context.Cause(ctx)
		}
		go func() {
			err := s.Transact(t.Context(), wait)
			wantError(t, err, client.ErrClosed)
		}()
		synctest.Wait()
		check(t, s.Close())
		wantError(t, s.Transact(t.Context(), wait), client.ErrClosed)
	})
}

func TestDetachedSessionLivesOnInAnotherClient(t *testing.T) {
	inBubble(t, func(t *testing.T, engine *actors.Engine, c *client.Client) {
		first := newClient(t, engine.RoundTrip)
		s := open(t, first, "a")
		l := acquire(t, s, "L")
		s.Detach()
		check(t, s.Close())
		check(t, first.Close())
		wantError(t, context.Cause(l.Context()), client.ErrClosed)
		for range 3 {
			time.Sleep(defaultTTL - time.Second)
			_, err := c.KeepAlive(t.Context(), s.ID(), 0)
			check(t, err)
		}
		resp, err := c.CloseSession(t.Context(), s.ID())
		check(t, err)
		wantEqual(t, "leases that were closed", len(resp.Leases), 1)
		_, err = c.KeepAlive(t.Context(), s.ID(), 0)
		wantError(t, err, client.ErrSessionNotFound)
	})
}

func TestCloseReportsRevocationThatCameAfterTheContextEnded(t *testing.T) {
	inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
		s := open(t, c, "a")
		l := acquire(t, s, "L")
		l.Expire()
		_, err := c.Revoke(t.Context(), "L", l.Token(), true)
		check(t, err)
		time.Sleep(defaultTTL / 2) // a keepalive finds the lease gone
		wantError(t, s.Close(), client.ErrLeaseLost, client.ErrRevoked)
	})
}

func TestConcurrentClosesWaitForWithLock(t *testing.T) {
	inBubble(t, func(t *testing.T, engine *actors.Engine, c *client.Client) {
		closing := newClient(t, engine.RoundTrip)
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

package client_test

import (
	"context"
	"fmt"
	"io"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/admin"
	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

func TestOnlyServiceExpiresSession(t *testing.T) {
	inBubble(t, func(t *testing.T, engine *actors.Engine, _ *client.Client) {
		link, remote := newLink(t, transportOf(engine))
		s := open(t, remote, "a")
		link.dropRequests.Store(true)
		time.Sleep(10 * defaultTTL)
		check(t, s.Err())
		link.dropRequests.Store(false)
		<-s.Done()
		wantError(t, s.Err(), client.ErrSessionNotFound)
		check(t, s.Close())
	})
}

func TestLeaseContextOfOtherSessionDoesNotEndSession(t *testing.T) {
	inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
		a := open(t, c, "a")
		b := open(t, c, "b")
		l := acquire(t, a, "A")
		acquire(t, open(t, c, "other"), "B")
		_, err := admin.New(c).RevokeSession(t.Context(), a.ID(), true)
		check(t, err)
		_, err = b.Acquire(l.Context(), "B")
		wantError(t, err, context.Canceled, client.ErrSessionNotFound)
		check(t, b.Err())
	})
}

func TestCloseCancelsLeasesFirstAndIsBounded(t *testing.T) {
	inBubble(t, func(t *testing.T, engine *actors.Engine, _ *client.Client) {
		link, remote := newLink(t, transportOf(engine))
		s := open(t, remote, "a")
		l := acquire(t, s, "L")
		start := time.Now()
		context.AfterFunc(l.Context(), func() {
			wantEqual(t, "time until the cancellation", time.Since(start), 0)
		})
		link.dropRequests.Store(true)
		wantError(t, s.Close(), context.DeadlineExceeded)
		wantEqual(t, "time in Close", time.Since(start), 5*time.Second)
		wantError(t, context.Cause(l.Context()), client.ErrClosed)
	})
}

func TestCloseLeavesMinHoldOnlyForDeliveredLeases(t *testing.T) {
	inBubble(t, func(t *testing.T, engine *actors.Engine, c *client.Client) {
		link, remote := newLink(t, transportOf(engine))
		s := open(t, remote, "a")
		acquire(t, s, "used", client.MinHold(time.Hour))
		link.dropResponses.Store(true)
		go func() {
			_, err := s.Acquire(t.Context(), "unused", client.MinHold(time.Hour))
			wantError(t, err, client.ErrClosed)
		}()
		wantLock(t, c, "unused", "a")
		link.dropResponses.Store(false)
		check(t, remote.Close())
		wantLock(t, c, "used", "(min hold)")
		wantLock(t, c, "unused", "")
		_, err := remote.NewSession(t.Context(), "b")
		wantError(t, err, client.ErrClosed)
	})
}

func TestEngineStopEndsSession(t *testing.T) {
	inBubble(t, func(t *testing.T, engine *actors.Engine, c *client.Client) {
		s := open(t, c, "a")
		l := acquire(t, s, "L")
		waiter := enqueue(t, open(t, c, "b"), "L")
		check(t, engine.Stop(t.Context()))
		wantError(t, <-waiter, client.ErrStopped)
		<-s.Done()
		wantError(t, context.Cause(l.Context()), client.ErrLeaseLost, client.ErrStopped)
	})
}

func TestWriteAndDeleteAreRetriedOnlyIfNotLogged(t *testing.T) {
	for name, test := range map[string]struct {
		failure error // the first attempt's error; if nil, that attempt hangs
		timeout time.Duration
		want    error
	}{
		"not logged":      {&pb.Error{Reason: pb.Reason_REASON_NOT_LOGGED}, time.Hour, nil},
		"outcome unknown": {&pb.Error{Reason: pb.Reason_REASON_OUTCOME_UNKNOWN}, time.Hour, client.ErrOutcomeUnknown},
		"stopped":         {&pb.Error{Reason: pb.Reason_REASON_STOPPED}, time.Hour, client.ErrOutcomeUnknown},
		"disconnected":    {io.EOF, time.Hour, client.ErrOutcomeUnknown},
		"no response":     {nil, time.Hour, client.ErrOutcomeUnknown},
		"canceled":        {nil, time.Second, client.ErrOutcomeUnknown},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var attempts atomic.Int32
				c := newClient(t, func(ctx context.Context, _ *pb.Request) (*pb.Response, error) {
					attempt := attempts.Add(1)
					if attempt > 1 {
						return &pb.Response{Result: &pb.Response_Write{}}, nil
					}
					if test.failure == nil {
						<-ctx.Done()
						return nil, ctx.Err()
					}
					return nil, test.failure
				})
				err := c.Write(timeout(t, test.timeout), "L", "k", "v", 1)
				wantError(t, err, test.want)
				writes := attempts.Swap(0)
				wantEqual(t, "Write was retried", writes > 1, test.want == nil)
				err = c.Delete(timeout(t, test.timeout), "L", "k", 1)
				wantError(t, err, test.want)
				deletes := attempts.Swap(0)
				wantEqual(t, "Delete was retried", deletes > 1, test.want == nil)
			})
		})
	}
}

func TestListsSpanPages(t *testing.T) {
	inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
		const count = 1010
		name := func(i int) string { return fmt.Sprintf("x/%04d", i) }
		acquire(t, open(t, c, "other"), "other")
		for i := range count {
			s := open(t, c, name(i))
			acquire(t, s, name(i))
		}
		locks := 0
		sessions := 0
		for lock, err := range admin.New(c).Locks(t.Context(), "x/") {
			check(t, err)
			wantEqual(t, "lock", lock.Name, name(locks))
			locks++
		}
		for s, err := range admin.New(c).Sessions(t.Context(), "x/") {
			check(t, err)
			wantEqual(t, "session", s.Info.Name, name(sessions))
			sessions++
		}
		wantEqual(t, "locks", locks, count)
		wantEqual(t, "sessions", sessions, count)
	})
}

func TestContextsLimitOnlyTheirCalls(t *testing.T) {
	inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
		ctx := timeout(t, time.Second)
		s, err := c.NewSession(ctx, "a")
		check(t, err)
		l, err := s.Acquire(ctx, "L")
		check(t, err)
		time.Sleep(time.Minute)
		check(t, s.Err())
		check(t, l.Context().Err())
		wantLock(t, c, "L", "a")
	})
}

func TestMetadataIsCopied(t *testing.T) {
	withSpy(t, func(t *testing.T, spy *spy, _ *client.Client) {
		metadata := map[string]string{"host": "first"}
		open(t, spy.client, "a", client.Metadata(metadata))
		metadata["host"] = "second" // a slow attempt could still be reading the request
		requests, _ := spy.sent("open_session")
		wantEqual(t, "host", requests[0].GetOpenSession().Metadata["host"], "first")
	})
}

func TestAnyCallNoticesTheEndOfItsSession(t *testing.T) {
	for name, call := range map[string]func(context.Context, *client.Session, *client.Lease){
		"Acquire": func(ctx context.Context, s *client.Session, _ *client.Lease) { _, _ = s.Acquire(ctx, "M") },
		"Renew":   func(ctx context.Context, _ *client.Session, l *client.Lease) { _ = l.Renew(ctx, time.Hour) },
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
				s := open(t, c, "a")
				l := acquire(t, s, "L")
				_, err := admin.New(c).RevokeSession(t.Context(), s.ID(), true)
				check(t, err)
				call(t.Context(), s, l)
				wantError(t, s.Err(), client.ErrSessionNotFound)
				wantError(t, context.Cause(l.Context()), client.ErrLeaseLost, client.ErrSessionNotFound)
			})
		})
	}
}

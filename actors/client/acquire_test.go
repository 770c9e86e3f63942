package client_test

import (
	"context"
	"fmt"
	"log/slog"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

func TestAcquireWaitsInOrder(t *testing.T) {
	inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
		l := acquire(t, open(t, c, "a"), "L")
		second := enqueue(t, open(t, c, "b"), "L")
		third := open(t, c, "c")
		var positions []uint32
		time.AfterFunc(time.Minute, func() {
			err := l.Release(t.Context())
			wantError(t, err, nil)
		})
		record := client.OnQueued(func(_ string, r *pb.AcquireResponse) {
			positions = append(positions, r.Position)
		})
		_, err := third.Acquire(timeout(t, 2*time.Minute), "L", record)
		wantError(t, err, context.DeadlineExceeded)
		check(t, <-second)
		wantEqual(t, "positions", fmt.Sprint(positions), "[2 1]")
	})
}

func TestLongWaitIsLogged(t *testing.T) {
	// The clock of a bubble starts at midnight.
	const waiting = `00:03.000 level=INFO msg="waiting for a lock" session=waiter lock=L position=1 ` +
		`reason="held by \"second\" with token 2"`
	const acquired = `01:00.000 level=INFO msg="acquired a lock" session=waiter lock=L token=3 waited=1m0s`
	ignoreQueue := client.OnQueued(func(string, *pb.AcquireResponse) {})
	for name, test := range map[string]struct {
		ttl, release time.Duration
		opts         []client.Option
		want         []string
	}{
		"short wait":    {release: 3*time.Second - time.Millisecond},
		"long wait":     {release: time.Minute, want: []string{waiting, acquired}},
		"short polls":   {ttl: 2 * time.Second, release: time.Minute, want: []string{waiting, acquired}},
		"long polls":    {ttl: time.Hour, release: time.Minute, want: []string{waiting, acquired}},
		"with OnQueued": {release: time.Minute, opts: []client.Option{ignoreQueue}, want: []string{waiting, acquired}},
		"no grant":      {release: time.Hour, want: []string{waiting}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var log syncBuffer
				engine := startEngineOn(t, newSystem(), actors.Config{Logger: slog.New(slog.NewTextHandler(&log, nil))})
				others := newClient(t, engine.RoundTrip)
				c := engine.Client()
				defer c.Close()

				// The lock changes hands during the wait, and the log must name the current holder.
				first := open(t, others, "first")
				second := open(t, others, "second")
				acquire(t, first, "L")
				enqueue(t, second, "L")
				time.AfterFunc(time.Second, func() { _ = first.Close() })
				defer time.AfterFunc(test.release, func() { _ = second.Close() }).Stop()
				waiter := open(t, c, "waiter", client.SessionTTL(test.ttl))
				_, _ = waiter.Acquire(timeout(t, 2*time.Minute), "L", test.opts...)

				synctest.Wait()
				var got []string
				record := regexp.MustCompile(`(\d\d:\d\d\.\d+)\S*( .* session=waiter .*)`)
				for _, match := range record.FindAllStringSubmatch(log.String(), -1) {
					got = append(got, match[1]+match[2])
				}
				wantEqual(t, "log", strings.Join(got, "\n"), strings.Join(test.want, "\n"))
			})
		})
	}
}

func TestAcquireTimeoutNamesHolder(t *testing.T) {
	inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
		acquire(t, open(t, c, "a"), "L")
		waiter := open(t, c, "b")
		ctx := timeout(t, time.Second)
		_, err := waiter.Acquire(ctx, "L")
		wantError(t, err, context.DeadlineExceeded, client.ErrLocked)
		wantEqual(t, "message", err.Error(), `acquire "L": context deadline exceeded: locked: held by "a" with token 1`)
		wantLock(t, c, "L", "a")
	})
}

func TestAbandonedGrantIsCanceled(t *testing.T) {
	inBubble(t, func(t *testing.T, engine *actors.Engine, c *client.Client) {
		link, remote := newLink(t, engine)
		s := open(t, remote, "a")
		link.dropResponses.Store(true)
		_, err := s.Acquire(timeout(t, time.Second), "L", client.MinHold(time.Hour))
		wantError(t, err, context.DeadlineExceeded)
		wantLock(t, c, "L", "")
	})
}

func TestAcquireWaitsForUnacknowledgedRelease(t *testing.T) {
	inBubble(t, func(t *testing.T, engine *actors.Engine, _ *client.Client) {
		link, remote := newLink(t, engine)
		s := open(t, remote, "a")
		l := acquire(t, s, "L")
		link.dropRequests.Store(true)
		err := l.Release(timeout(t, time.Second))
		wantError(t, err, context.DeadlineExceeded)
		synctest.Wait()
		link.dropRequests.Store(false)
		next := acquire(t, s, "L")
		wantEqual(t, "token", next.Token(), 2)
	})
}

// The first attempt is queued and its response is lost. The retry arrives at the instant at which
// the holder expires.
func TestRetryThatExpiresHolderIsGranted(t *testing.T) {
	inBubble(t, func(t *testing.T, engine *actors.Engine, c *client.Client) {
		acquire(t, open(t, c, "a"), "L", client.TTL(time.Second))
		expiry := time.Now().Add(time.Second)
		var attempts atomic.Int32
		remote := newClient(t, func(ctx context.Context, req *pb.Request) (*pb.Response, error) {
			if req.GetAcquire() != nil {
				attempt := attempts.Add(1)
				if attempt == 1 {
					return engine.RoundTrip(timeout(t, time.Millisecond), req)
				}
				time.Sleep(time.Until(expiry))
			}
			return engine.RoundTrip(ctx, req)
		})
		l := acquire(t, open(t, remote, "b"), "L")
		wantEqual(t, "token", l.Token(), 2)
		wantEqual(t, "attempts", attempts.Load(), 2)
		wantEqual(t, "delay after the expiry", time.Since(expiry), 0)
	})
}

func TestKeepAliveRevealsLostGrant(t *testing.T) {
	inBubble(t, func(t *testing.T, engine *actors.Engine, _ *client.Client) {
		link, remote := newLink(t, engine)
		s := open(t, remote, "a", client.SessionTTL(time.Minute))
		start := time.Now()
		link.dropResponses.Store(true)
		time.AfterFunc(time.Second, func() { link.dropResponses.Store(false) })
		acquire(t, s, "L")
		wantEqual(t, "wait", time.Since(start), 5*time.Second) // one keepalive interval, not a 20 s poll
	})
}

func TestSlowResponseCountsFromSendTime(t *testing.T) {
	inBubble(t, func(t *testing.T, engine *actors.Engine, c *client.Client) {
		const latency = 3 * time.Second // longer than the retry interval
		slow := newClient(t, func(ctx context.Context, req *pb.Request) (*pb.Response, error) {
			defer sleep(ctx, latency)
			return engine.RoundTrip(ctx, req)
		})
		s := open(t, slow, "a")
		sent := time.Now()
		l := acquire(t, s, "L", client.NoWait())
		wantEqual(t, "wait", time.Since(sent), latency)
		wantEqual(t, "deadline", l.Deadline().Sub(sent), defaultTTL*999/1000)

		_, err := s.Acquire(t.Context(), "M", client.TTL(time.Second), client.MinHold(time.Hour))
		wantError(t, err, client.ErrLeaseLost)
		wantLock(t, c, "M", "")
	})
}

func TestSemaphoreSlots(t *testing.T) {
	inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
		s := open(t, c, "a")
		first := acquire(t, s, "L", client.Limit(2))
		wantEqual(t, "scope", first.Scope(), "L#0")
		second := acquire(t, open(t, c, "b"), "L", client.Limit(2))
		wantEqual(t, "scope", second.Scope(), "L#1")
		third := open(t, c, "c")
		_, err := third.Acquire(t.Context(), "L", client.Limit(2), client.NoWait())
		wantError(t, err, client.ErrLocked)
		check(t, first.Release(t.Context()))
		successor := acquire(t, third, "L", client.Limit(2))
		wantEqual(t, "scope", successor.Scope(), "L#0")
		shared := acquire(t, s, "L", client.Shared())
		wantEqual(t, "scope", shared.Scope(), "L")
	})
}

func TestDeadlockVictimKeepsLocksUntilRelease(t *testing.T) {
	inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
		older := open(t, c, "older")
		victim := open(t, c, "victim")
		acquire(t, older, "A")
		held := acquire(t, victim, "B")
		aborted := enqueue(t, victim, "A")
		granted := enqueue(t, older, "B")
		err := <-aborted
		wantEqual(t, "message", err.Error(),
			`acquire "A": deadlock victim: "victim" waits for "older" on "A", "older" waits for "victim" on "B"`)
		wantError(t, context.Cause(held.Context()), client.ErrLeaseLost, client.ErrDeadlock)

		time.Sleep(defaultTTL / 2)
		wantLock(t, c, "B", "victim <older")
		wantError(t, held.Release(t.Context()), client.ErrDeadlock)
		wantLock(t, c, "B", "older")
		check(t, <-granted)
	})
}

func TestBystanderKeepsItsPosition(t *testing.T) {
	inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
		holder := open(t, c, "holder")
		victim := open(t, c, "victim")
		bystander := open(t, c, "bystander")
		l := acquire(t, holder, "L")
		acquire(t, victim, "M")
		granted := enqueue(t, bystander, "L")
		enqueue(t, holder, "M")

		aborted := enqueue(t, victim, "L")
		wantError(t, <-aborted, client.ErrDeadlock)
		wantLock(t, c, "L", "holder <bystander")
		check(t, l.Release(t.Context()))
		check(t, <-granted)
	})
}

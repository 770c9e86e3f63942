package client_test

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/server"
	"github.com/leasekeeper/lkactor/actors/testutil/logtest"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// TestEndings in package job stops one kind of job in every way. This file has the cases that need
// another job, a job without Once, a plain session or a log.

func TestPanicInOnWaitLeavesNoLeaseInAPlainSession(t *testing.T) {
	inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
		holder := open(t, c, "holder")
		acquire(t, holder, "L")
		time.AfterFunc(time.Second, func() { holder.Close() })
		defer func() {
			wantEqual(t, "panicked", recover() != nil, true)
			wantLock(t, c, "L", "")
		}()
		onWait := client.OnWait(func(_ string, _ time.Duration, resp *client.AcquireResponse) { _ = resp.Holders[0] })
		acquire(t, open(t, c, "a"), "L", client.MinHold(time.Hour), onWait)
	})
}

func TestStoppedEngineCancelsWorkWithoutLeases(t *testing.T) {
	inBubble(t, func(t *testing.T, engine *actors.Engine, c *client.Client) {
		g, finish := startWork(t, c)
		defer finish()
		check(t, engine.Stop(t.Context()))
		time.Sleep(defaultTTL)
		wantError(t, context.Cause(g.Context()), client.ErrStopped)
	})
}

func TestStoppedEngineFailsInterruptedWorkThatReturnsNil(t *testing.T) {
	inBubble(t, func(t *testing.T, engine *actors.Engine, c *client.Client) {
		err := run(t.Context(), c, claims("L"), func(ctx context.Context, _ *client.Group) error {
			check(t, engine.Stop(t.Context()))
			<-ctx.Done()
			return nil
		})
		wantError(t, err, client.ErrLeaseLost, client.ErrStopped)
	})
}

// In an errgroup, the cause of a cancellation is the error of another job.
func TestCauseOfACancellationIsNotTakenForTheJobsOwnError(t *testing.T) {
	for _, cause := range []error{context.DeadlineExceeded, client.ErrDeadlock, client.ErrRevoked} {
		inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
			acquire(t, open(t, c, "holder"), "L")
			ctx, cancel := context.WithCancelCause(t.Context())
			time.AfterFunc(time.Minute, func() { cancel(cause) })
			g, finish := startWork(t, c)
			_, err := g.Acquire(ctx, "L")
			wantError(t, err, context.Canceled, cause)
			wantOtherError(t, err, client.ErrLocked)
			check(t, g.Context().Err())
			check(t, finish())
		})
	}
}

func TestVictimThatLearnsOfAForcedRevocationDoesNotStartOver(t *testing.T) {
	inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
		older := open(t, c, "older")
		acquire(t, older, "A")
		job := client.Job{Locks: claims("B"), Wait: time.Minute}
		result, err := c.Run(t.Context(), job, func(ctx context.Context, g *client.Group) error {
			enqueue(t, older, "B")
			_, err := g.Acquire(ctx, "A")
			revoke(t, c, g.Lease("B"), true)
			time.Sleep(defaultTTL / 2)
			return err
		})
		wantError(t, err, client.ErrRevoked)
		wantEqual(t, "attempts", result.Attempts, 1)
	})
}

func TestDeadlockThatOnlyTheCloseRevealsIsNoRevocation(t *testing.T) {
	withSpy(t, func(t *testing.T, spy *spy, other *client.Client) {
		older := open(t, other, "older")
		acquire(t, older, "A")
		err := run(t.Context(), spy.client, claims("B"), func(_ context.Context, g *client.Group) error {
			enqueue(t, older, "B")
			spy.on("acquire", spy.loseResponse)
			spy.on("cancel_acquire", spy.delayResponse(time.Millisecond))
			_, err := g.Acquire(timeout(t, time.Second), "A")
			return err
		})
		wantOtherError(t, err, client.ErrRevoked)
	})
}

func TestCloseContinuesForOneTTLWhileTheClientIsOpen(t *testing.T) {
	const ttl, inClose = time.Minute, 5 * time.Second
	for closeClientAfter, want := range map[time.Duration]time.Duration{ttl / 2: ttl / 2, 2 * ttl: ttl} {
		withSpy(t, func(t *testing.T, spy *spy, _ *client.Client) {
			spy.on("close_session", loseRequest)
			wantError(t, open(t, spy.client, "a", client.SessionTTL(ttl)).Close(), context.DeadlineExceeded)
			time.Sleep(closeClientAfter)
			check(t, spy.client.Close())
			time.Sleep(time.Hour)
			_, times := spy.sent("close_session")
			wantBetween(t, "the last attempt", slices.Max(times)-inClose, want-10*time.Second, want)
		})
	}
}

// A stalledLog is a transport with a log that accepts nothing until resume is closed.
type stalledLog struct {
	client.Transport
	logtest.Buffer
	resume chan struct{}
}

func (l *stalledLog) Write(line []byte) (int, error) {
	<-l.resume
	return l.Buffer.Write(line)
}

func (l *stalledLog) Logger() *slog.Logger { return slog.New(slog.NewTextHandler(l, nil)) }

func TestStalledLogDelaysNoJobForLong(t *testing.T) {
	withSpy(t, func(t *testing.T, spy *spy, other *client.Client) {
		log := &stalledLog{Transport: spy, resume: make(chan struct{})}
		c := client.New(log)
		// The job logs the full quota to its own logger, and the lost lease to that of the client.
		spy.next("open_session", func(context.Context, *pb.Request) (*pb.Response, error) {
			return (&pb.Error{Reason: pb.Reason_REASON_LIMIT_EXCEEDED, QuotaFull: true}).Response(), nil
		})
		job := client.Job{Locks: claims("L", client.ExpireAfter(time.Second)), Logger: log.Logger()}
		_, err := c.Run(t.Context(), job, func(ctx context.Context, _ *client.Group) error {
			<-ctx.Done()
			return nil
		})
		wantError(t, err, client.ErrLeaseLost)
		wantBetween(t, "the job's time", time.Since(spy.start), 0, 1200*time.Millisecond)
		wantLock(t, other, "L", "")
		wantEqual(t, "time in Close", elapsed(func() { check(t, c.Close()) }), time.Second)

		close(log.resume)
		synctest.Wait()
		wantMessage(t, errors.New(log.String()), `(?s)a quota is full.*lease lost`)
	})
}

// A program may exit as soon as its job has ended, without closing the client.
func TestSlowLogIsWrittenBeforeTheJobEnds(t *testing.T) {
	withSpy(t, func(t *testing.T, spy *spy, _ *client.Client) {
		log := &stalledLog{resume: make(chan struct{})}
		time.AfterFunc(10*time.Millisecond, func() { close(log.resume) })
		spy.on("open_session", func(context.Context, *pb.Request) (*pb.Response, error) {
			return (&pb.Error{Reason: pb.Reason_REASON_LIMIT_EXCEEDED, QuotaFull: true}).Response(), nil
		})
		_, err := spy.client.Run(t.Context(), client.Job{Wait: time.Millisecond, Logger: log.Logger()}, noWork)
		wantError(t, err, client.ErrLimitExceeded)
		wantMessage(t, errors.New(log.String()), "a quota is full")
	})
}

func TestStalledLogDoesNotPreventAFailover(t *testing.T) {
	t.Parallel()
	log := &stalledLog{resume: make(chan struct{})}
	defer close(log.resume)
	address, _ := serve(t, startEngine(t), server.Config{})
	first, second := newFront(t, address, "http"), newFront(t, address, "http")
	second.set(errorPage(http.StatusBadGateway))
	c := dialConfig(t, client.Config{Endpoints: []string{first.address, second.address}, Logger: log.Logger()})
	first.set(errorPage(http.StatusBadGateway))
	second.set(nil)

	var finished atomic.Bool
	go func() {
		wantError(t, run(t.Context(), c, claims("L"), noWork), nil)
		finished.Store(true)
	}()
	eventually(t, "the job", finished.Load)
}

package client_test

import (
	"context"
	"fmt"
	"io"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/leasekeeper/lkactor/actors/admin"
	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

func TestRetryIntervalFollowsTTL(t *testing.T) {
	for ttl, want := range map[time.Duration]struct{ open, release time.Duration }{
		600 * time.Millisecond: {250 * time.Millisecond, 200 * time.Millisecond},
		8 * time.Second:        {time.Second, time.Second},
		time.Hour:              {2 * time.Second, 2 * time.Second},
	} {
		withSpy(t, func(t *testing.T, spy *spy, _ *client.Client) {
			spy.next("open_session", loseRequest)
			spy.next("release", loseRequest)
			s := open(t, spy.client, "a", client.SessionTTL(ttl))
			check(t, acquire(t, s, "L").Release(t.Context()))
			spy.wantSent(t, "open_session", fmt.Sprint([]time.Duration{0, want.open}))
			spy.wantSent(t, "release", fmt.Sprint([]time.Duration{want.open, want.open + want.release}))
		})
	}
}

func TestFailedAttemptsBackOff(t *testing.T) {
	withSpy(t, func(t *testing.T, spy *spy, _ *client.Client) {
		spy.on("get_lock", failWith(io.EOF))
		_, err := admin.New(spy.client).GetLock(timeout(t, 10*time.Second), "L")
		wantMessage(t, err, `^get lock "L": context deadline exceeded \(last attempt: EOF\)$`)
		_, times := spy.sent("get_lock")
		limit := 5 * time.Millisecond
		pauses := make(map[time.Duration]bool)
		for i := 1; i < len(times); i++ {
			pause := times[i] - times[i-1]
			wantBetween(t, fmt.Sprint("pause ", i), pause, limit/2, limit)
			limit = min(2*limit, 250*time.Millisecond)
			pauses[pause] = true
		}
		wantEqual(t, "the pauses have jitter", len(pauses) > 20, true)
	})
}

func TestOverloadPauseIsLimited(t *testing.T) {
	withSpy(t, func(t *testing.T, spy *spy, _ *client.Client) {
		spy.next("get_lock", failWith(&pb.Error{
			Reason:     pb.Reason_REASON_NOT_LOGGED,
			RetryAfter: durationpb.New(24 * time.Hour),
		}))
		took := elapsed(func() { _, _ = admin.New(spy.client).GetLock(t.Context(), "L") })
		wantBetween(t, "pause", took, time.Minute, 2*time.Minute)
	})
}

func TestTimeoutMatchesTheLastRefusal(t *testing.T) {
	withSpy(t, func(t *testing.T, spy *spy, _ *client.Client) {
		spy.on("get_lock", failWith(overloaded))
		_, err := admin.New(spy.client).GetLock(timeout(t, time.Minute), "L")
		wantError(t, err, context.DeadlineExceeded, overloaded)
	})
}

func TestAttemptsInFlightAreLimitedAndEndWithTheCall(t *testing.T) {
	withSpy(t, func(t *testing.T, spy *spy, _ *client.Client) {
		var inFlight atomic.Int32
		spy.on("get_lock", func(ctx context.Context, req *pb.Request) (*pb.Response, error) {
			inFlight.Add(1)
			defer inFlight.Add(-1)
			return loseRequest(ctx, req)
		})
		result := inBackground(func() error {
			_, err := admin.New(spy.client).GetLock(t.Context(), "L")
			return err
		})
		time.Sleep(61 * time.Second)
		wantEqual(t, "the first attempt and the retries in flight", inFlight.Load(), 1+8)
		spy.on("get_lock", nil)
		check(t, <-result)
		synctest.Wait()
		wantEqual(t, "attempts in flight after the call", inFlight.Load(), 0)
	})
}

func TestFailureOfEarlierAttemptCausesNoRetry(t *testing.T) {
	withSpy(t, func(t *testing.T, spy *spy, _ *client.Client) {
		failLate := func(context.Context, *pb.Request) (*pb.Response, error) {
			time.Sleep(3 * time.Second)
			return nil, io.EOF
		}
		spy.next("get_lock", failLate, loseRequest)
		_, err := admin.New(spy.client).GetLock(t.Context(), "L")
		check(t, err)
		spy.wantSent(t, "get_lock", "[0s 2s 4s]")
	})
}

func TestEmbeddedClientDoesNotRetryRejections(t *testing.T) {
	for reason, want := range map[pb.Reason]error{
		pb.Reason_REASON_UNAUTHENTICATED:   client.ErrPermissionDenied,
		pb.Reason_REASON_PERMISSION_DENIED: client.ErrPermissionDenied,
		pb.Reason_REASON_STOPPED:           client.ErrStopped,
		pb.Reason_REASON_LEASE_NOT_FOUND:   client.ErrLeaseLost,
	} {
		withSpy(t, func(t *testing.T, spy *spy, _ *client.Client) {
			spy.next("get_lock", refuse(reason))
			_, err := admin.New(spy.client).GetLock(t.Context(), "L")
			wantError(t, err, want)
			wantOtherError(t, err, client.ErrOutcomeUnknown)
		})
	}
}

func TestCanceledCallSendsNothing(t *testing.T) {
	withSpy(t, func(t *testing.T, spy *spy, _ *client.Client) {
		ctx, cancel := context.WithCancelCause(t.Context())
		cancel(io.EOF)
		err := spy.client.Write(ctx, "L", "k", "v", 1)
		wantError(t, err, context.Canceled, io.EOF)
		wantOtherError(t, err, client.ErrOutcomeUnknown)
		spy.wantSent(t, "write", "[]")

		s := open(t, spy.client, "a")
		for range 20 { // a select would choose at random
			_, err = s.Acquire(ctx, "L")
			wantError(t, err, context.Canceled, io.EOF)
		}
		spy.wantSent(t, "acquire", "[]")
		spy.wantSent(t, "cancel_acquire", "[]")
	})
}

func TestOutcomeOfWriteIsUnknownOnlyWithoutResponse(t *testing.T) {
	withSpy(t, func(t *testing.T, spy *spy, _ *client.Client) {
		spy.on("write", refuse(pb.Reason_REASON_NOT_LOGGED))
		err := spy.client.Write(timeout(t, time.Minute), "L", "k", "v", 1)
		wantOtherError(t, err, client.ErrOutcomeUnknown)

		spy.on("write", loseRequest)
		took := elapsed(func() { err = spy.client.Write(t.Context(), "L", "k", "v", 1) })
		wantMessage(t, err, "outcome unknown: no response within 10s$")
		wantEqual(t, "timeout", took, 10*time.Second)
	})
}

package client_test

import (
	"context"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/testutil/contexttest"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// wantDropped runs a job that must end with the given errors, and without having begun.
func wantDropped(ctx context.Context, t *testing.T, c *client.Client, job client.Job, want ...error) {
	t.Helper()
	result, err := c.Run(ctx, job, func(context.Context, *client.Group) error {
		t.Error("the work began")
		return nil
	})
	wantError(t, err, want...)
	wantEqual(t, "started", result.Started, false)
}

func TestWaitContextEndsTheWaitWithItsErrorAndCause(t *testing.T) {
	inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
		acquire(t, open(t, c, "holder"), "B")
		waitCtx, cancel := context.WithTimeoutCause(t.Context(), time.Minute, io.EOF)
		defer cancel()
		// With MaxQueue, the job keeps A while it waits for B.
		job := client.Job{Locks: claims("A B", client.MinHold(time.Hour), client.MaxQueue(9)), WaitContext: waitCtx}
		took := elapsed(func() { wantDropped(t.Context(), t, c, job, context.DeadlineExceeded, io.EOF) })
		wantEqual(t, "time", took, time.Minute)
		wantLock(t, c, "A", "")
		wantLock(t, c, "B", "holder")
		wantEqual(t, "sessions", countSessions(t, c), 1)
	})
}

func TestDrainEmptiesTheBacklogWithoutOpeningSessions(t *testing.T) {
	withSpy(t, func(t *testing.T, spy *spy, c *client.Client) {
		acquire(t, open(t, c, "holder"), "L")
		waitCtx, drain := context.WithCancel(t.Context())
		var results []<-chan error
		for range backlogJobs {
			results = append(results, startRun(t.Context(), spy.client, client.Job{Locks: claims("L"), WaitContext: waitCtx}))
		}
		opened, _ := spy.sent("open_session")
		drain()
		for _, result := range results {
			wantError(t, <-result, context.Canceled)
		}
		all, _ := spy.sent("open_session")
		wantEqual(t, "sessions opened during the drain", len(all)-len(opened), 0)
		wantEqual(t, "time", time.Since(spy.start), 0)
		wantEqual(t, "sessions", countSessions(t, c), 1)
		wantEqual(t, "locks that the backlog remembers", spy.client.NumBacklogLocks(), 0)
	})
}

func TestDrainClosesASessionThatIsBeingOpened(t *testing.T) {
	withSpy(t, func(t *testing.T, spy *spy, c *client.Client) {
		spy.on("open_session", spy.delayResponse(time.Second))
		job := client.Job{Locks: claims("L"), WaitContext: timeout(t, time.Millisecond)}
		wantDropped(t.Context(), t, spy.client, job, context.DeadlineExceeded)
		wantEqual(t, "sessions", countSessions(t, c), 0)
		spy.wantSent(t, "acquire", "[]")
	})
}

func TestDrainEndsDuringAnOutage(t *testing.T) {
	withSpy(t, func(t *testing.T, spy *spy, _ *client.Client) {
		spy.on("open_session", loseRequest)
		wantDropped(t.Context(), t, spy.client, client.Job{WaitContext: timeout(t, time.Minute)}, context.DeadlineExceeded)
		wantEqual(t, "time", time.Since(spy.start), time.Minute+2*time.Second)
	})
}

func TestDrainEndsThePauseBeforeAJobStartsOver(t *testing.T) {
	withSpy(t, func(t *testing.T, spy *spy, _ *client.Client) {
		spy.on("acquire", func(context.Context, *pb.Request) (*pb.Response, error) {
			resp := &pb.AcquireResponse{Status: pb.AcquireStatus_ACQUIRE_STATUS_DEADLOCK}
			return &pb.Response{Result: &pb.Response_Acquire{Acquire: resp}}, nil
		})
		job := client.Job{Locks: claims("L"), WaitContext: timeout(t, time.Minute)}
		wantDropped(t.Context(), t, spy.client, job, context.DeadlineExceeded)
		wantEqual(t, "time", time.Since(spy.start), time.Minute)
	})
}

func TestJobThatIsGrantedAfterACancellationDoesNotBegin(t *testing.T) {
	for _, canceled := range []string{"ctx", "WaitContext"} {
		t.Run(canceled, func(t *testing.T) {
			inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
				holder := open(t, c, "holder")
				acquire(t, holder, "L")
				slow, cancel := contexttest.WithSlowCancel(time.Second)
				ctx := t.Context()
				job := client.Job{Locks: claims("L", client.MinHold(time.Hour))}
				if canceled == "ctx" {
					ctx = slow
				} else {
					job.WaitContext = slow
				}
				time.AfterFunc(time.Minute, func() {
					cancel()
					synctest.Wait()
					holder.Close()
				})
				wantDropped(ctx, t, c, job, context.Canceled)
				time.Sleep(time.Second)
				wantLock(t, c, "L", "")
				wantEqual(t, "sessions", countSessions(t, c), 0)
			})
		})
	}
}

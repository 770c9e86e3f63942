package job_test

import (
	"context"
	"log/slog"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/asynkron/protoactor-go/actor"
	"go.uber.org/goleak"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/admin"
	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/job"
	"github.com/leasekeeper/lkactor/actors/testutil/systemtest"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

func TestTransportReachesEngine(t *testing.T) {
	inBubble(t, func(t *testing.T, h *harness) {
		engine, err := actors.Start(h.System, actors.Config{})
		check(t, err)
		defer engine.Stop(context.Background())
		c := client.New(job.NewTransport(h.System, engine.PID()))
		work := func(context.Context, *client.Lease) error { return nil }
		check(t, c.WithLock(t.Context(), "L", work))
		wantError(t, c.WithLock(t.Context(), "\xff", work), client.ErrInvalidArgument)
	})
}

func TestTransportLogsLongWaitToItsSystem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		system := systemtest.New(t, systemtest.Logger(slog.New(slog.NewTextHandler(&log, nil))))
		engine, err := actors.Start(system, actors.Config{})
		check(t, err)
		defer engine.Stop(context.Background())
		c := client.New(job.NewTransport(system, engine.PID()))
		defer c.Close()

		work := func(context.Context, *client.Group) error { return nil }
		task := job.Task{Name: "report", Locks: claims("L"), Func: work}
		check(t, c.WithLock(t.Context(), "L", func(context.Context, *client.Lease) error {
			system.Root.Spawn(job.Props(c, task))
			time.Sleep(4 * time.Second)
			return nil
		}))
		synctest.Wait()
		want := regexp.MustCompile(`INFO msg="waiting for a lock" session=report .*held by.*\n.*INFO msg="acquired`)
		if !want.MatchString(log.String()) {
			t.Errorf("the log does not match %s:\n%s", want, &log)
		}
	})
}

func TestTransportNamesMissingEngine(t *testing.T) {
	inBubble(t, func(t *testing.T, h *harness) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		transport := job.NewTransport(h.System, h.System.NewLocalPID("typo"))
		_, err := client.New(transport).NewSession(ctx, "a")
		if err == nil || !strings.Contains(err.Error(), `no engine "typo"`) {
			t.Errorf("got error %v, want one that names the engine", err)
		}
	})
}

func TestTransportRetriesAnEngineThatRestarts(t *testing.T) {
	inBubble(t, func(t *testing.T, h *harness) {
		resp := pb.Errorf(pb.Reason_REASON_STOPPED, "stopped").Response()
		engine := h.System.Root.Spawn(actor.PropsFromFunc(func(ctx actor.Context) {
			if _, ok := ctx.Message().(*pb.Request); ok {
				ctx.Respond(resp)
				resp = &pb.Response{Result: &pb.Response_GetLock{GetLock: &pb.GetLockResponse{}}}
			}
		}))
		c := client.New(job.NewTransport(h.System, engine))
		_, err := admin.New(c).GetLock(t.Context(), "L")
		check(t, err)
	})
}

func TestTransportLeavesNothingBehind(t *testing.T) {
	inBubble(t, func(t *testing.T, h *harness) {
		senders := make(chan *actor.PID, 2)
		engine := h.System.Root.Spawn(actor.PropsFromFunc(on[*pb.Request](func(ctx actor.Context) {
			senders <- ctx.Sender()
		})))
		transport := job.NewTransport(h.System, engine)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		results := make(chan error, 2)
		for range 2 {
			go func() {
				_, err := transport.RoundTrip(ctx, new(pb.Request))
				results <- err
			}()
		}

		invalid := &pb.Request{Op: &pb.Request_GetLock{GetLock: &pb.GetLockRequest{Lock: "\xff"}}}
		resp, err := transport.RoundTrip(ctx, invalid) // a remote engine would never receive it
		check(t, err)
		wantEqual(t, "reason", resp.GetError().GetReason(), pb.Reason_REASON_INVALID_ARGUMENT)

		answered, unanswered := <-senders, <-senders
		process, _ := h.System.ProcessRegistry.Get(answered)
		for range 3 { // duplicates must not block the sender
			process.SendUserMessage(answered, new(pb.Response))
		}
		check(t, <-results)
		wantError(t, <-results, context.DeadlineExceeded)
		for _, pid := range []*actor.PID{answered, unanswered} {
			_, registered := h.System.ProcessRegistry.GetLocal(pid.Id)
			wantEqual(t, "registered", registered, false)
		}
	})
}

// This uses no bubble, whose last minute would let a goroutine end unnoticed.
func TestTransportLeavesNoGoroutine(t *testing.T) {
	system := systemtest.New(t)
	respond := on[*pb.Request](func(ctx actor.Context) { ctx.Respond(new(pb.Response)) })
	engine := system.Root.Spawn(actor.PropsFromFunc(respond))
	defer goleak.VerifyNone(t, goleak.IgnoreCurrent())
	_, err := job.NewTransport(system, engine).RoundTrip(t.Context(), new(pb.Request))
	check(t, err)
}

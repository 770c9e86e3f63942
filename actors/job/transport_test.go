package job_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/job"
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
		_, err := c.GetLock(t.Context(), "L")
		check(t, err)
	})
}

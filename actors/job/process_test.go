package job_test

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/job"
)

func TestSchedulerThatStopsAfterDoneLogsNoDeadLetter(t *testing.T) {
	stopSelf := actor.PropsFromFunc(func(ctx actor.Context) {
		if _, ok := ctx.Message().(*actor.Started); ok {
			ctx.Stop(ctx.Self())
		}
	})
	for name, task := range map[string]job.Task{
		"Func":  {Func: succeed},
		"Actor": {Actor: func(*client.Group) *actor.Props { return stopSelf }},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, h *harness) {
				system, log := newLoggingSystem(t)
				stopped := make(chan struct{})
				system.Root.Spawn(actor.PropsFromFunc(func(ctx actor.Context) {
					switch ctx.Message().(type) {
					case *actor.Started:
						ctx.Spawn(job.Props(h.Client, task))
					case *actor.Touch: // follows Done, and the job stops once it has the response
						ctx.Send(ctx.Self(), "stop")
					case string:
						ctx.Stop(ctx.Self())
						time.Sleep(time.Second) // the job ends meanwhile, so its Terminated is behind the Stop
					case *actor.Stopped:
						close(stopped)
					}
				}))
				<-stopped
				time.Sleep(time.Minute)
				wantEqual(t, "dead letters in "+log.String(), count(log, "DeadLetter"), 0)
			})
		})
	}
}

func TestTaskThatStopsWithItsChildrenLogsNoDeadLetter(t *testing.T) {
	// The pause gives the children time to end before Proto.Actor sends Stop to them.
	pause := actor.WithReceiverMiddleware(func(next actor.ReceiverFunc) actor.ReceiverFunc {
		return func(ctx actor.ReceiverContext, envelope *actor.MessageEnvelope) {
			next(ctx, envelope)
			if _, ok := envelope.Message.(*actor.Stopping); ok {
				time.Sleep(time.Millisecond)
			}
		}
	})
	props := actor.PropsFromFunc(func(ctx actor.Context) {
		if _, ok := ctx.Message().(*actor.Started); ok {
			ctx.Spawn(actor.PropsFromFunc(idle))
			ctx.Stop(ctx.Self())
		}
	}, pause)
	inBubble(t, func(t *testing.T, h *harness) {
		system, log := newLoggingSystem(t)
		task := job.Task{Locks: claims("L"), Actor: func(*client.Group) *actor.Props { return props }}
		system.Root.Spawn(job.Props(h.Client, task))
		time.Sleep(time.Minute)
		wantEqual(t, "next token", h.hold("next", "L").Token(), 2)
		wantEqual(t, "dead letters in "+log.String(), count(log, "DeadLetter|failed"), 0)
	})
}

func TestPIDOfAnEndedJobBehavesLikeAnyOther(t *testing.T) {
	inBubble(t, func(t *testing.T, h *harness) {
		root := h.System.Root
		old, err := root.SpawnNamed(job.Props(h.Client, job.Task{Func: succeed}), "export")
		check(t, err)
		wantEqual(t, "ID", old.Id, "export")
		synctest.Wait()
		wantError(t, root.RequestFuture(old, &actor.Touch{}, time.Second).Wait(), actor.ErrDeadLetter)
		check(t, root.StopFuture(old).Wait()) // Watch is answered

		work := func(ctx context.Context, _ *client.Group) error { _ = sleep(ctx, time.Hour); return nil }
		_, err = root.SpawnNamed(job.Props(h.Client, job.Task{Name: "next", Locks: claims("L"), Func: work}), "export")
		check(t, err)
		h.wantLock("L", "next")
		check(t, root.StopFuture(old).Wait()) // reaches the job that has the name now
		h.wantLock("L", "")
	})
}

func TestEndedJobLeavesNoProcess(t *testing.T) {
	inBubble(t, func(t *testing.T, h *harness) {
		_, err := h.System.Root.SpawnNamed(job.Props(h.Client, job.Task{Func: succeed}), "export")
		check(t, err)
		synctest.Wait()
		for _, shard := range h.System.ProcessRegistry.LocalPIDs.LocalPIDs {
			shard.IterCb(func(id string, _ any) {
				if strings.HasPrefix(id, "export") {
					t.Errorf("process %s leaked", id)
				}
			})
		}
	})
}

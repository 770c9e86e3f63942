package job_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/leasekeeper/lkactor/actors/job"
)

// These tests delay reports in a mailbox. A job must not report success and drop them.

// No handler runs for seconds, as if the actor's mailbox were suspended.
func TestSlowMiddlewareLosesNoReports(t *testing.T) {
	for _, delay := range []time.Duration{1500 * time.Millisecond, 2500 * time.Millisecond, time.Minute} {
		for name, pause := range map[string]struct{ before, after time.Duration }{
			"before": {before: delay},
			"after":  {after: delay},
			"both":   {before: delay, after: delay},
		} {
			t.Run(fmt.Sprint(delay, " ", name), func(t *testing.T) {
				inBubble(t, func(t *testing.T, h *harness) {
					throttle := func(next actor.ReceiverFunc) actor.ReceiverFunc {
						return func(ctx actor.ReceiverContext, e *actor.MessageEnvelope) {
							time.Sleep(pause.before)
							next(ctx, e)
							time.Sleep(pause.after)
						}
					}
					var got []string
					p := h.newParent()
					p.run(actorTask(actor.PropsFromFunc(func(ctx actor.Context) {
						switch msg := ctx.Message().(type) {
						case *actor.Started:
							ctx.Spawn(reportsOnStopping(batch{"a", "b", "c"}))
							ctx.Stop(ctx.Self())
						case string:
							got = append(got, msg)
						}
					}, actor.WithReceiverMiddleware(throttle))))
					check(t, p.result())
					wantEqual(t, "reports", strings.Join(got, " "), "a b c")
				})
			})
		}
	}
}

// The actor's Terminated has overtaken its reports when the stop or the restart arrives.
func TestJobPassesOnTheReportsOfAnActorThatHasFinished(t *testing.T) {
	for name, interrupt := range map[string]any{"stop": &actor.Stop{}, "restart": &actor.Restart{}} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, h *harness) {
				slow := func(next actor.ReceiverFunc) actor.ReceiverFunc {
					return func(ctx actor.ReceiverContext, e *actor.MessageEnvelope) {
						if _, ok := e.Message.(string); ok {
							time.Sleep(100 * time.Millisecond)
						}
						next(ctx, e)
					}
				}
				task := actorTask(actor.PropsFromFunc(on[*actor.Started](func(ctx actor.Context) {
					ctx.Send(ctx.Parent(), batch{"a", "b", "c", "d"})
					ctx.Stop(ctx.Self())
				})))
				p := h.newParent()
				p.send(func(ctx actor.Context) { ctx.Spawn(job.Props(h.Client, task, actor.WithReceiverMiddleware(slow))) })
				wantEqual(t, "report", expect[string](p), "a")
				wantEqual(t, "report", expect[string](p), "b")
				p.send(func(ctx actor.Context) {
					pid := ctx.Children()[0]
					process, _ := h.System.ProcessRegistry.Get(pid)
					process.SendSystemMessage(pid, interrupt)
				})
				wantEqual(t, "report", expect[string](p), "c")
				wantEqual(t, "report", expect[string](p), "d")
				done := p.done()
				check(t, done.Err)
				wantEqual(t, "attempts", done.Attempts, 1)
			})
		})
	}
}

// The mailbox always holds more than a second of work.
func TestActorThatKeepsItselfBusyCanStop(t *testing.T) {
	inBubble(t, func(t *testing.T, h *harness) {
		const limit = 100
		steps := 0
		p := h.newParent()
		p.run(actorTask(actor.PropsFromFunc(func(ctx actor.Context) {
			switch ctx.Message().(type) {
			case *actor.Started:
				ctx.Spawn(actor.PropsFromFunc(idle))
				ctx.Send(ctx.Self(), batch{"step", "step", "step"})
				ctx.Stop(ctx.Self())
			case string:
				time.Sleep(time.Second)
				if steps++; steps < limit {
					ctx.Send(ctx.Self(), "step")
				}
			}
		})))
		check(t, p.result())
		if steps >= limit {
			t.Errorf("the actor stopped only after all %d steps", steps)
		}
	})
}

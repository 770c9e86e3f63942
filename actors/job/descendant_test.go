package job_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/asynkron/protoactor-go/actor"
	"github.com/asynkron/protoactor-go/router"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/job"
)

// These tests check who handles the panic of an actor below a task's root.

// restarts chooses the strategy that an actor would have had by default.
var restarts = actor.WithSupervisor(actor.DefaultSupervisorStrategy())

// spawnsAndStops returns a handler that spawns child, and stops its actor a minute later.
func spawnsAndStops(child *actor.Props) actor.ReceiveFunc {
	return on[*actor.Started](func(ctx actor.Context) {
		ctx.Spawn(child)
		reenter(ctx, time.Minute, func() { ctx.Stop(ctx.Self()) })
	})
}

func rootOf(child *actor.Props, opts ...actor.PropsOption) *actor.Props {
	return actor.PropsFromFunc(spawnsAndStops(child), opts...)
}

// commitsAndPanicsOnce returns a handler that would succeed after a restart.
func commitsAndPanicsOnce(commits *int) actor.ReceiveFunc {
	return on[*actor.Started](func(actor.Context) {
		if *commits++; *commits == 1 {
			panic("bug")
		}
	})
}

func TestPanicOfADescendantFailsTheTask(t *testing.T) {
	type handler = actor.ReceiveFunc
	pool := func(f handler) *actor.Props { return router.NewRoundRobinPool(1, actor.WithFunc(f)) }
	for name, shape := range map[string]func(handler) *actor.Props{
		"child": func(f handler) *actor.Props { return rootOf(actor.PropsFromFunc(f)) },
		"grandchild of a supervisor": func(f handler) *actor.Props {
			return rootOf(parentOf(actor.PropsFromFunc(f)), restarts)
		},
		"continuation": func(f handler) *actor.Props {
			return rootOf(actor.PropsFromFunc(on[*actor.Started](func(ctx actor.Context) {
				reenter(ctx, time.Second, func() { f(ctx) })
				reenter(ctx, time.Second, func() { f(ctx) })
			})))
		},
		"routee":                 func(f handler) *actor.Props { return rootOf(pool(f)) },
		"routee of a supervisor": func(f handler) *actor.Props { return rootOf(pool(f), restarts) },
		"routee of the root":     pool,
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, h *harness) {
				commits := 0
				p := h.newParent()
				p.run(actorTask(shape(commitsAndPanicsOnce(&commits))))
				wantPanic(t, p.result())
				wantEqual(t, "commits", commits, 1)
				h.wantLock("L", "")
			})
		})
	}
}

func TestFailureThatReachesTheDefaultSupervisorFailsTheTask(t *testing.T) {
	escalates := actor.WithSupervisor(actor.NewOneForOneStrategy(0, 0, always(actor.EscalateDirective)))
	for name, shape := range map[string]func(actor.ReceiveFunc) *actor.Props{
		"escalation": func(f actor.ReceiveFunc) *actor.Props { return rootOf(actor.PropsFromFunc(f), escalates) },
		"middleware": func(f actor.ReceiveFunc) *actor.Props {
			return actor.PropsFromFunc(idle, actor.WithReceiverMiddleware(func(next actor.ReceiverFunc) actor.ReceiverFunc {
				return func(ctx actor.ReceiverContext, e *actor.MessageEnvelope) {
					next(ctx, e)
					if _, ok := e.Message.(*actor.Started); ok {
						panic("bug")
					}
				}
			}))
		},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, h *harness) {
				commits := 0
				p := h.newParent()
				p.run(actorTask(rootOf(shape(commitsAndPanicsOnce(&commits)))))
				if _, ok := errors.AsType[*job.PanicError](p.result()); !ok || commits > 1 {
					t.Errorf("the job reports a panic: %v, after %d commits", ok, commits)
				}
			})
		})
	}
}

func TestChildThatHasPanickedHandlesNothingMore(t *testing.T) {
	inBubble(t, func(t *testing.T, h *harness) {
		p := h.newParent()
		p.run(actorTask(rootOf(actor.PropsFromFunc(func(ctx actor.Context) {
			switch ctx.Message().(type) {
			case *actor.Started:
				ctx.Send(ctx.Self(), 1)
				ctx.Send(ctx.Self(), "commit")
			case int:
				panic("bug")
			case string:
				t.Error("the child committed without its row")
			}
		}))))
		wantPanic(t, p.result())
	})
}

func TestPanicOfAChildIsNotRecordedAsSuccess(t *testing.T) {
	inBubble(t, func(t *testing.T, h *harness) {
		commits := 0
		task := actorTask(rootOf(actor.PropsFromFunc(commitsAndPanicsOnce(&commits))))
		task.Locks = []client.Claim{client.Lock("L", client.Once("today"))}
		p := h.newParent()
		p.run(task)
		wantPanic(t, p.result())
		p.run(task)
		check(t, p.result())
		wantEqual(t, "commits", commits, 2)
	})
}

// A supervisor is its own strategy.
type supervisor struct {
	actor.ReceiveFunc
	actor.SupervisorStrategy
}

func TestChosenSupervisorHandlesAPanic(t *testing.T) {
	for name, shape := range map[string]func(child *actor.Props) *actor.Props{
		"props": func(child *actor.Props) *actor.Props { return rootOf(child, restarts) },
		"actor": func(child *actor.Props) *actor.Props {
			return actor.PropsFromProducer(func() actor.Actor {
				return supervisor{spawnsAndStops(child), actor.DefaultSupervisorStrategy()}
			})
		},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, h *harness) {
				commits := 0
				p := h.newParent()
				p.run(actorTask(shape(actor.PropsFromFunc(commitsAndPanicsOnce(&commits)))))
				check(t, p.result())
				wantEqual(t, "commits", commits, 2)
			})
		})
	}
}

func TestForwardedRestartingDoesNotFailTheTask(t *testing.T) {
	inBubble(t, func(t *testing.T, h *harness) {
		commit := commitsAndPanicsOnce(new(int))
		child := actor.PropsFromFunc(func(ctx actor.Context) {
			commit(ctx)
			ctx.Forward(ctx.Parent())
		})
		p := h.newParent()
		p.run(actorTask(rootOf(rootOf(child, restarts))))
		check(t, p.result())
	})
}

func TestPanicInANestedJobFailsOnlyThatJob(t *testing.T) {
	bug := actor.PropsFromFunc(on[*actor.Started](func(actor.Context) { panic("bug") }))
	for name, nested := range map[string]job.Task{
		"function":   {Func: func(context.Context, *client.Group) error { panic("bug") }},
		"actor":      actorTask(bug),
		"descendant": actorTask(rootOf(bug)),
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, h *harness) {
				var nestedErr error
				nested.Locks = claims("M")
				p := h.newParent()
				p.run(actorTask(actor.PropsFromFunc(func(ctx actor.Context) {
					switch msg := ctx.Message().(type) {
					case *actor.Started:
						ctx.Spawn(job.Props(h.Client, nested))
					case *job.Done:
						nestedErr = msg.Err
					case *actor.Terminated:
						ctx.Stop(ctx.Self())
					}
				})))
				check(t, p.result())
				wantEqual(t, "result of the nested job", fmt.Sprint(nestedErr), "panic: bug")
			})
		})
	}
}

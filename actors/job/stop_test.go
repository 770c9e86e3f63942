package job_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/asynkron/protoactor-go/actor"
	"github.com/asynkron/protoactor-go/router"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/job"
)

// These tests check the contract that the actors of a task keep while they stop.

// The recipient is busy until its children have terminated, so their Terminated messages overtake
// their reports.
func TestStoppingActorHandlesTheLastReports(t *testing.T) {
	for name, shape := range map[string]func(actor.ReceiveFunc) *actor.Props{
		"child":      func(f actor.ReceiveFunc) *actor.Props { return actor.PropsFromFunc(f) },
		"grandchild": func(f actor.ReceiveFunc) *actor.Props { return parentOf(actor.PropsFromFunc(f)) },
		"routee":     func(f actor.ReceiveFunc) *actor.Props { return router.NewRoundRobinPool(1, actor.WithFunc(f)) },
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, h *harness) {
				var handled []string
				p := h.newParent()
				p.run(actorTask(actor.PropsFromFunc(func(ctx actor.Context) {
					switch msg := ctx.Message().(type) {
					case *actor.Started:
						self := ctx.Self()
						ctx.Spawn(actor.PropsFromFunc(on[*actor.Stopping](func(ctx actor.Context) { ctx.Send(self, "quick") })))
						ctx.Spawn(shape(on[*actor.Stopping](func(ctx actor.Context) {
							time.Sleep(time.Second)
							ctx.Send(self, "slow")
						})))
						ctx.Stop(self)
					case string:
						handled = append(handled, msg)
						time.Sleep(2 * time.Second)
					case *actor.Stopped:
						handled = append(handled, "Stopped")
					}
				})))
				check(t, p.result())
				wantEqual(t, "messages", strings.Join(handled, " "), "quick slow Stopped")
			})
		})
	}
}

func TestStoppingActorAnswersItsChild(t *testing.T) {
	inBubble(t, func(t *testing.T, h *harness) {
		var answer any
		child := on[*actor.Stopping](func(ctx actor.Context) {
			answer, _ = ctx.RequestFuture(ctx.Parent(), "question", time.Second).Result()
		})
		p := h.newParent()
		h.System.Root.Stop(p.run(actorTask(actor.PropsFromFunc(func(ctx actor.Context) {
			switch ctx.Message().(type) {
			case *actor.Started:
				ctx.Spawn(actor.PropsFromFunc(child))
			case string:
				ctx.Respond("answer")
			}
		}))))
		wantError(t, p.result(), context.Canceled)
		wantEqual(t, "answer", answer, "answer")
	})
}

func TestStoppedJobPassesOnTheLastReports(t *testing.T) {
	const reports = 1000
	inBubble(t, func(t *testing.T, h *harness) {
		p := h.newParent()
		h.System.Root.Stop(p.run(actorTask(actor.PropsFromFunc(on[*actor.Stopping](func(ctx actor.Context) {
			for i := range reports {
				ctx.Send(ctx.Parent(), fmt.Sprint(i))
			}
		})))))
		for i := range reports {
			wantEqual(t, "report", expect[string](p), fmt.Sprint(i))
		}
		wantError(t, p.result(), context.Canceled)
	})
}

// The next message could be a commit of what the panic has left half done.
func TestActorThatHasPanickedHandlesNoReports(t *testing.T) {
	bug := func() { panic("bug") }
	for name, fail := range map[string]func(actor.Context){
		"handler":      func(actor.Context) { bug() },
		"continuation": func(ctx actor.Context) { reenter(ctx, time.Second, bug) },
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, h *harness) {
				child := on[*actor.Stopping](func(ctx actor.Context) { ctx.Send(ctx.Parent(), "commit") })
				p := h.newParent()
				p.run(actorTask(actor.PropsFromFunc(func(ctx actor.Context) {
					switch ctx.Message().(type) {
					case *actor.Started:
						ctx.Spawn(actor.PropsFromFunc(child))
						fail(ctx)
					case string:
						t.Error("the actor went on after its panic")
					}
				})))
				wantEqual(t, "result", fmt.Sprint(p.result()), "panic: bug")
			})
		})
	}
}

func TestFailedFlushCancelsTheWorkBeforeTerminated(t *testing.T) {
	inBubble(t, func(t *testing.T, h *harness) {
		task := actorTask(nil)
		task.Actor = func(g *client.Group) *actor.Props {
			return actor.PropsFromFunc(func(ctx actor.Context) {
				switch ctx.Message().(type) {
				case *actor.Started:
					ctx.Poison(ctx.Spawn(actor.PropsFromFunc(on[*actor.Stopping](func(actor.Context) { panic("bug") }))))
				case *actor.Terminated:
					wantError(t, g.Context().Err(), context.Canceled)
				}
			})
		}
		p := h.newParent()
		p.run(task)
		wantEqual(t, "result", fmt.Sprint(p.result()), "panic: bug")
	})
}

func replacesItsChild() *actor.Props {
	return actor.PropsFromFunc(func(ctx actor.Context) {
		switch ctx.Message().(type) {
		case *actor.Started, *actor.Terminated:
			ctx.Spawn(actor.PropsFromFunc(idle))
		}
	})
}

func TestRefusedSpawnFailsWorkThatSeemsComplete(t *testing.T) {
	inBubble(t, func(t *testing.T, h *harness) {
		p := h.newParent()
		h.System.Root.Stop(childOf(p.run(actorTask(replacesItsChild()))))
		if err := p.result(); !strings.Contains(fmt.Sprint(err), "after it had handled Stopping") {
			t.Errorf("got error %v, want the refused spawn", err)
		}
		h.wantLock("L", "")
	})
}

func TestRefusedSpawnDoesNotHideALostLease(t *testing.T) {
	inBubble(t, func(t *testing.T, h *harness) {
		p := h.newParent()
		p.run(actorTask(replacesItsChild()))
		h.Disconnect("a")
		wantError(t, p.result(), client.ErrLeaseLost)
	})
}

func TestJobEndsIfTheMiddlewareOfItsActorAlwaysPanics(t *testing.T) {
	inBubble(t, func(t *testing.T, h *harness) {
		broken := func(actor.ReceiverFunc) actor.ReceiverFunc {
			return func(actor.ReceiverContext, *actor.MessageEnvelope) { panic("bug") }
		}
		p := h.newParent()
		p.run(actorTask(actor.PropsFromFunc(idle, actor.WithReceiverMiddleware(broken))))
		wantEqual(t, "result", fmt.Sprint(p.result()), "panic: bug")
		h.wantLock("L", "")
	})
}

func TestStoppedTaskGetsTheResultOfItsNestedJob(t *testing.T) {
	inBubble(t, func(t *testing.T, h *harness) {
		var nestedErr error
		nested := actorTask(parentOf(actor.PropsFromFunc(idle)))
		nested.Locks = claims("M")
		p := h.newParent()
		h.System.Root.Stop(p.run(actorTask(actor.PropsFromFunc(func(ctx actor.Context) {
			switch msg := ctx.Message().(type) {
			case *actor.Started:
				ctx.Spawn(job.Props(h.Client, nested))
			case *job.Done:
				nestedErr = msg.Err
			}
		}))))
		wantError(t, p.result(), context.Canceled)
		wantError(t, nestedErr, context.Canceled)
		h.wantLock("M", "")
	})
}

func TestActorThatPanicsOnStoppingHandlesNoReports(t *testing.T) {
	inBubble(t, func(t *testing.T, h *harness) {
		p := h.newParent()
		p.run(actorTask(actor.PropsFromFunc(func(ctx actor.Context) {
			switch ctx.Message().(type) {
			case *actor.Started:
				ctx.Spawn(reportsOnStopping("commit"))
				ctx.Spawn(actor.PropsFromFunc(on[*actor.Stopping](takeSeconds)))
				ctx.Stop(ctx.Self())
			case *actor.Stopping:
				panic("bug")
			case string:
				t.Error("the actor went on after its panic")
			}
		})))
		wantPanic(t, p.result())
	})
}

func TestFailedFlushDropsTheParentsBacklog(t *testing.T) {
	inBubble(t, func(t *testing.T, h *harness) {
		handled := 0
		p := h.newParent()
		p.run(actorTask(actor.PropsFromFunc(func(ctx actor.Context) {
			switch ctx.Message().(type) {
			case *actor.Started:
				ctx.Spawn(actor.PropsFromFunc(on[*actor.Stopping](func(actor.Context) { panic("bug") })))
				ctx.Send(ctx.Self(), batch{"a", "b", "c"})
				ctx.Stop(ctx.Self())
			case string:
				handled++
				time.Sleep(time.Second)
			}
		})))
		wantPanic(t, p.result())
		if handled > 1 { // the first message can precede the panic
			t.Errorf("the actor handled %d messages of its backlog", handled)
		}
	})
}

// An actor leaves the registry before it handles Stopped, so the job believes a stray Terminated.
func TestEarlyTerminatedDoesNotReleaseTheLocks(t *testing.T) {
	inBubble(t, func(t *testing.T, h *harness) {
		p := h.newParent()
		p.run(actorTask(actor.PropsFromFunc(func(ctx actor.Context) {
			switch ctx.Message().(type) {
			case *actor.Started:
				ctx.Stop(ctx.Self())
			case *actor.Stopped:
				ctx.Send(ctx.Parent(), &actor.Terminated{Who: ctx.Self()})
				takeSeconds(ctx)
			}
		})))
		h.wantLock("L", "a")
		check(t, p.result())
	})
}

// The actor's last child terminates between a Restart and the renewed Stop, so it never gets Stopped.
func TestRestartThatCutsAStopShortFailsTheTask(t *testing.T) {
	inBubble(t, func(t *testing.T, h *harness) {
		slowRestart := func(next actor.ReceiverFunc) actor.ReceiverFunc {
			return func(ctx actor.ReceiverContext, e *actor.MessageEnvelope) {
				if _, ok := e.Message.(*actor.Restarting); ok {
					time.Sleep(time.Minute)
				}
				next(ctx, e)
			}
		}
		task := actorTask(actor.PropsFromFunc(func(ctx actor.Context) {
			switch ctx.Message().(type) {
			case *actor.Started:
				spawnIdle(ctx)
			case *actor.Stopping:
				process, _ := h.System.ProcessRegistry.Get(ctx.Self())
				process.SendSystemMessage(ctx.Self(), &actor.Restart{})
			}
		}, actor.WithReceiverMiddleware(slowRestart)))
		ctx, cancel := context.WithTimeout(t.Context(), time.Second) // stopping the job would send two Stops
		defer cancel()
		task.Context = ctx
		p := h.newParent()
		p.run(task)
		wantEqual(t, "result", fmt.Sprint(p.result()), "panic: an actor was restarted before it had finished stopping")
	})
}

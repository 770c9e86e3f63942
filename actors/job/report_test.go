package job_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/asynkron/protoactor-go/actor"
	"github.com/asynkron/protoactor-go/router"
)

// These tests combine the last reports of a task's actors with Proto.Actor's other features.

func reportsOnStopping(msg any) *actor.Props {
	return actor.PropsFromFunc(on[*actor.Stopping](func(ctx actor.Context) { ctx.Send(ctx.Parent(), msg) }))
}

func TestSynchronizedParentOfARouterCanStop(t *testing.T) {
	inBubble(t, func(t *testing.T, h *harness) {
		p := h.newParent()
		p.run(actorTask(actor.PropsFromFunc(func(ctx actor.Context) {
			switch ctx.Message().(type) {
			case *actor.Started:
				ctx.Request(ctx.Spawn(router.NewRoundRobinPool(1, actor.WithFunc(on[int](func(ctx actor.Context) {
					time.Sleep(time.Second)
					ctx.Respond("done")
				})))), 1)
			case string:
				ctx.Stop(ctx.Self())
			}
		}, actor.WithDispatcher(actor.NewSynchronizedDispatcher(300)))))
		check(t, p.result())
	})
}

func TestLastReportDoesNotReenterMiddleware(t *testing.T) {
	inBubble(t, func(t *testing.T, h *harness) {
		slot := make(chan struct{}, 1)
		serialize := func(next actor.ReceiverFunc) actor.ReceiverFunc {
			return func(ctx actor.ReceiverContext, e *actor.MessageEnvelope) {
				slot <- struct{}{}
				defer func() { <-slot }()
				next(ctx, e)
			}
		}
		p := h.newParent()
		p.run(actorTask(actor.PropsFromFunc(on[*actor.Started](func(ctx actor.Context) {
			ctx.Spawn(reportsOnStopping("report"))
			ctx.Stop(ctx.Self())
		}), actor.WithReceiverMiddleware(serialize))))
		check(t, p.result())
	})
}

type urgent int8

func (u urgent) GetPriority() int8 { return int8(u) }

func TestActorCanHaveAPriorityMailbox(t *testing.T) {
	inBubble(t, func(t *testing.T, h *harness) {
		var got []urgent
		p := h.newParent()
		p.run(actorTask(actor.PropsFromFunc(func(ctx actor.Context) {
			switch msg := ctx.Message().(type) {
			case *actor.Started:
				ctx.Send(ctx.Self(), urgent(1))
				ctx.Send(ctx.Self(), urgent(7))
			case urgent:
				if got = append(got, msg); len(got) == 2 {
					ctx.Stop(ctx.Self())
				}
			}
		}, actor.WithMailbox(actor.UnboundedPriority()))))
		check(t, p.result())
		wantEqual(t, "order", fmt.Sprint(got), "[7 1]")
	})
}

func TestResumedActorHandlesTheLastReports(t *testing.T) {
	inBubble(t, func(t *testing.T, h *harness) {
		reports := 0
		middle := actor.PropsFromFunc(func(ctx actor.Context) {
			switch msg := ctx.Message().(type) {
			case *actor.Started:
				ctx.Spawn(reportsOnStopping("report"))
			case int:
				if msg == 1 {
					panic("bad row")
				}
			case string:
				reports++
			}
		})
		p := h.newParent()
		p.run(actorTask(actor.PropsFromFunc(func(ctx actor.Context) {
			if _, ok := ctx.Message().(*actor.Started); ok {
				pid := ctx.Spawn(middle)
				ctx.Send(pid, 1)
				reenter(ctx, time.Second, func() { ctx.Stop(ctx.Self()) })
			}
		}, actor.WithSupervisor(actor.NewOneForOneStrategy(10, time.Hour, always(actor.ResumeDirective))))))
		check(t, p.result())
		wantEqual(t, "reports", reports, 1)
	})
}

func TestReportOfATerminatedChildIsHandled(t *testing.T) {
	inBubble(t, func(t *testing.T, h *harness) {
		reports := 0
		p := h.newParent()
		p.run(actorTask(actor.PropsFromFunc(func(ctx actor.Context) {
			switch ctx.Message().(type) {
			case *actor.Started:
				child := ctx.Spawn(reportsOnStopping("report"))
				ctx.Poison(ctx.Self())
				ctx.Poison(child)
				time.Sleep(time.Second) // stands for a backlog
			case string:
				reports++
			}
		})))
		check(t, p.result())
		wantEqual(t, "reports", reports, 1)
	})
}

func TestLastReportFollowsTheEarlierOnes(t *testing.T) {
	inBubble(t, func(t *testing.T, h *harness) {
		var got []string
		p := h.newParent()
		p.run(actorTask(actor.PropsFromFunc(func(ctx actor.Context) {
			switch msg := ctx.Message().(type) {
			case *actor.Started:
				ctx.Poison(ctx.Self())
				ctx.Spawn(actor.PropsFromFunc(func(ctx actor.Context) {
					switch ctx.Message().(type) {
					case *actor.Started:
						ctx.Send(ctx.Parent(), "row1")
						ctx.Send(ctx.Parent(), "row2")
					case *actor.Stopping:
						ctx.Send(ctx.Parent(), "commit")
					}
				}))
				time.Sleep(time.Second)
			case string:
				got = append(got, msg)
				time.Sleep(time.Second)
			}
		})))
		check(t, p.result())
		wantEqual(t, "reports", strings.Join(got, " "), "row1 row2 commit")
	})
}

func TestLastReportCanBeABatch(t *testing.T) {
	inBubble(t, func(t *testing.T, h *harness) {
		var got []string
		p := h.newParent()
		p.run(actorTask(actor.PropsFromFunc(func(ctx actor.Context) {
			switch msg := ctx.Message().(type) {
			case *actor.Started:
				ctx.Spawn(actor.PropsFromFunc(on[*actor.Stopping](func(ctx actor.Context) {
					ctx.Send(ctx.Parent(), batch{"a", "b", "c"})
				})))
				ctx.Stop(ctx.Self())
			case string:
				got = append(got, msg)
				time.Sleep(time.Second)
			}
		})))
		check(t, p.result())
		wantEqual(t, "reports", strings.Join(got, " "), "a b c")
	})
}

// crossed runs an actor whose child's Terminated is queued between a Restart and the renewed Stop.
func crossed(t *testing.T) (got []string) {
	inBubble(t, func(t *testing.T, h *harness) {
		receive := actor.ReceiveFunc(func(ctx actor.Context) {
			got = append(got, fmt.Sprintf("%T", ctx.Message()))
			switch ctx.Message().(type) {
			case *actor.Started:
				ctx.Spawn(actor.PropsFromFunc(idle))
			case int:
				ctx.Stop(ctx.Self())
				panic("bug")
			case *actor.Stopping:
				time.Sleep(time.Second) // the supervisor's Restart arrives
				ctx.Stop(ctx.Children()[0])
				time.Sleep(time.Second)
			}
		})
		incarnations := 0
		middle := actor.PropsFromProducer(func() actor.Actor {
			if incarnations++; incarnations > 1 {
				return actor.ReceiveFunc(func(actor.Context) { got = append(got, "new") })
			}
			return receive
		})
		p := h.newParent()
		p.run(actorTask(actor.PropsFromFunc(func(ctx actor.Context) {
			switch ctx.Message().(type) {
			case *actor.Started:
				ctx.Send(ctx.Spawn(middle), 1)
			case *actor.Terminated:
				ctx.Stop(ctx.Self())
			}
		}, restarts)))
		check(t, p.result())
	})
	return got
}

func TestRestartThatCrossesAStopChangesNothing(t *testing.T) {
	got := crossed(t)
	wantEqual(t, fmt.Sprint("last of ", got), got[len(got)-1], "*actor.Stopped")
	wantEqual(t, fmt.Sprint("a new incarnation ran in ", got), slices.Contains(got, "new"), false)
}

// lastRoutee stops a parent of a router, and returns what the parent has handled.
func lastRoutee(t *testing.T, routee func(ctx actor.Context, parent *actor.PID)) (got []string) {
	inBubble(t, func(t *testing.T, h *harness) {
		p := h.newParent()
		p.run(actorTask(actor.PropsFromFunc(func(ctx actor.Context) {
			switch msg := ctx.Message().(type) {
			case *actor.Started:
				self := ctx.Self()
				ctx.Spawn(router.NewRoundRobinPool(1, actor.WithFunc(func(ctx actor.Context) { routee(ctx, self) })))
				ctx.Stop(self)
			case string:
				got = append(got, msg)
				if ctx.Sender() != nil {
					ctx.Respond("answer")
				}
			}
		})))
		check(t, p.result())
	})
	return got
}

func TestStoppingActorAnswersItsRoutee(t *testing.T) {
	lastRoutee(t, func(ctx actor.Context, parent *actor.PID) {
		if _, ok := ctx.Message().(*actor.Stopping); ok {
			time.Sleep(time.Second)
			wantError(t, ctx.RequestFuture(parent, "question", 5*time.Second).Wait(), nil)
		}
	})
}

func TestParentWaitsForAChildWhoseNameItHasReused(t *testing.T) {
	inBubble(t, func(t *testing.T, h *harness) {
		reports := 0
		slow := actor.PropsFromFunc(on[*actor.Stopped](func(ctx actor.Context) {
			time.Sleep(time.Minute)
			ctx.Send(ctx.Parent(), "report")
		}))
		p := h.newParent()
		p.run(actorTask(actor.PropsFromFunc(func(ctx actor.Context) {
			switch ctx.Message().(type) {
			case *actor.Started:
				first, _ := ctx.SpawnNamed(slow, "child")
				ctx.Stop(first)
				time.Sleep(time.Second)
				_, err := ctx.SpawnNamed(actor.PropsFromFunc(idle), "child")
				wantError(t, err, nil)
				ctx.Stop(ctx.Self())
			case string:
				reports++
			}
		})))
		check(t, p.result())
		wantEqual(t, "reports", reports, 1)
	})
}

// The root's own handler panics, so it is not stuck, and no middleware is involved.
func TestActorThatPanicsOnTerminatedStillGetsStopped(t *testing.T) {
	inBubble(t, func(t *testing.T, h *harness) {
		stopped := false
		slowStopped := func(next actor.ReceiverFunc) actor.ReceiverFunc {
			return func(ctx actor.ReceiverContext, e *actor.MessageEnvelope) {
				if _, ok := e.Message.(*actor.Stopped); ok {
					time.Sleep(time.Second) // widens the race
				}
				next(ctx, e)
			}
		}
		p := h.newParent()
		p.run(actorTask(actor.PropsFromFunc(func(ctx actor.Context) {
			switch msg := ctx.Message().(type) {
			case *actor.Started:
				ctx.Spawn(actor.PropsFromFunc(on[*actor.Stopping](func(actor.Context) { time.Sleep(time.Second) })))
				ctx.Stop(ctx.SpawnPrefix(actor.PropsFromFunc(idle), "first"))
			case *actor.Terminated:
				if strings.Contains(msg.Who.Id, "first") {
					ctx.Stop(ctx.Self())
					panic("bug")
				}
			case *actor.Stopping:
				time.Sleep(time.Second)
			case *actor.Stopped:
				stopped = true
			}
		}, actor.WithReceiverMiddleware(slowStopped))))
		wantEqual(t, "result", fmt.Sprint(p.result()), "panic: bug")
		wantEqual(t, "stopped", stopped, true)
	})
}

func TestBacklogDoesNotProlongInterruptedWork(t *testing.T) {
	for name, c := range map[string]struct {
		interrupt func(*harness, *actor.PID)
		limit     time.Duration
	}{
		"stop":       {func(h *harness, job *actor.PID) { h.System.Root.Stop(job) }, 11 * time.Second},
		"lost lease": {func(h *harness, _ *actor.PID) { h.revokeAll("a") }, time.Second},
	} {
		inBubble(t, func(t *testing.T, h *harness) {
			var stopping, stopped time.Time
			p := h.newParent()
			c.interrupt(h, p.run(actorTask(actor.PropsFromFunc(func(ctx actor.Context) {
				switch ctx.Message().(type) {
				case *actor.Started:
					ctx.Spawn(actor.PropsFromFunc(idle))
					for i := range 1000 {
						ctx.Send(ctx.Self(), i)
					}
				case int:
					time.Sleep(100 * time.Millisecond)
				case *actor.Stopping:
					stopping = time.Now()
				case *actor.Stopped:
					stopped = time.Now()
				}
			}))))
			if err, took := p.result(), stopped.Sub(stopping); err == nil || took > c.limit {
				t.Errorf("after a %s, the job ended with %v, and its actor took %v to stop", name, err, took)
			}
		})
	}
}

func TestStoppingActorSeesOnlyItsOwnChildren(t *testing.T) {
	inBubble(t, func(t *testing.T, h *harness) {
		var got []string
		p := h.newParent()
		p.run(actorTask(actor.PropsFromFunc(func(ctx actor.Context) {
			got = append(got, fmt.Sprintf("%T %d", ctx.Message(), len(ctx.Children())))
			if _, ok := ctx.Message().(*actor.Started); ok {
				ctx.Spawn(actor.PropsFromFunc(idle))
				ctx.Stop(ctx.Self())
			}
		})))
		check(t, p.result())
		wantEqual(t, "messages and children", strings.Join(got, ", "),
			"*actor.Started 0, *actor.Stopping 1, *actor.Terminated 0, *actor.Stopped 0")
	})
}

// Its mailbox stays suspended, so it never handles its backlog.
func TestActorThatItsSupervisorStopsDoesNotHangTheTask(t *testing.T) {
	inBubble(t, func(t *testing.T, h *harness) {
		p := h.newParent()
		p.run(actorTask(actor.PropsFromFunc(func(ctx actor.Context) {
			switch ctx.Message().(type) {
			case *actor.Started:
				ctx.Spawn(actor.PropsFromFunc(on[*actor.Started](func(ctx actor.Context) {
					ctx.Spawn(reportsOnStopping("report"))
					panic("bug")
				})))
			case *actor.Terminated:
				ctx.Stop(ctx.Self())
			}
		}, actor.WithSupervisor(actor.NewOneForOneStrategy(0, 0, actor.DefaultDecider)))))
		check(t, p.result())
	})
}

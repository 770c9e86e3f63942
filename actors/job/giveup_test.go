package job_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/job"
)

// These tests check which messages an actor still handles after it has stopped itself.

// A stepper calls start, and then has "validate" and "commit" in its mailbox. It calls validate for
// the first, and records every other string.
type stepper struct {
	start, validate func(actor.Context)
	handled         []string
}

func (s *stepper) Receive(ctx actor.Context) {
	switch msg := ctx.Message().(type) {
	case *actor.Started:
		s.start(ctx)
		ctx.Send(ctx.Self(), "validate")
		ctx.Send(ctx.Self(), "commit")
	case string:
		if msg == "validate" {
			s.validate(ctx)
		} else {
			s.handled = append(s.handled, msg)
		}
	}
}

func (s *stepper) wantHandled(t *testing.T, want string) {
	t.Helper()
	wantEqual(t, "messages", strings.Join(s.handled, " "), want)
}

func stopSelf(ctx actor.Context) { ctx.Stop(ctx.Self()) }

func outliveAChild(ctx actor.Context) {
	_ = ctx.StopFuture(ctx.Spawn(actor.PropsFromFunc(idle))).Wait()
}

func TestCanceledActorThatStopsItselfHandlesOnlyLastReports(t *testing.T) {
	spawnTwo := func(ctx actor.Context) {
		ctx.Spawn(reportsOnStopping("report"))
		ctx.Spawn(reportsOnStopping("report"))
	}
	for name, c := range map[string]struct {
		spawn         func(actor.Context)
		afterStopping bool // the actor receives Stopping before it validates
		nested        bool
		want          string
	}{
		"ended child":                      {spawn: outliveAChild},
		"ended child, after Stopping":      {spawn: outliveAChild, afterStopping: true},
		"running children":                 {spawn: spawnTwo, want: "report report"},
		"running children, after Stopping": {spawn: spawnTwo, afterStopping: true, want: "report report"},
		"nested job":                       {spawn: spawnTwo, nested: true, want: "report report"},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, h *harness) {
				s := new(stepper)
				task := job.Task{Actor: func(g *client.Group) *actor.Props {
					s.start = func(ctx actor.Context) {
						c.spawn(ctx)
						time.Sleep(time.Second) // an ended child's Terminated arrives
						if c.afterStopping {
							time.Sleep(time.Minute)
						}
					}
					s.validate = func(ctx actor.Context) {
						<-g.Context().Done()
						stopSelf(ctx)
					}
					return actor.PropsFromFunc(s.Receive)
				}}
				if c.nested {
					task = actorTask(parentOf(job.Props(h.Client, task)))
				}
				p := h.newParent()
				pid := p.run(task)
				time.Sleep(30 * time.Second)
				h.System.Root.Stop(pid)
				wantError(t, p.result(), context.Canceled)
				s.wantHandled(t, c.want)
			})
		})
	}
}

func TestActorWhoseChildrenHaveEndedDropsItsMailbox(t *testing.T) {
	t.Run("Stop", func(t *testing.T) { wantMailboxDropped(t, stopSelf) })
	t.Run("StopFuture", func(t *testing.T) {
		wantMailboxDropped(t, func(ctx actor.Context) { ctx.StopFuture(ctx.Self()) })
	})
}

func wantMailboxDropped(t *testing.T, stop func(actor.Context)) {
	inBubble(t, func(t *testing.T, h *harness) {
		s := &stepper{validate: stop, start: func(ctx actor.Context) {
			outliveAChild(ctx)
			time.Sleep(time.Second) // the child's Terminated arrives
		}}
		p := h.newParent()
		p.run(actorTask(actor.PropsFromFunc(s.Receive)))
		check(t, p.result())
		s.wantHandled(t, "")
	})
}

// In each case, the actor is busy until its child has sent two reports and terminated.
func TestStopThatOvertakesReportsDoesNotDropThem(t *testing.T) {
	for name, stop := range map[string]actor.ReceiveFunc{
		"before Terminated": on[*actor.Started](stopSelf),
		"in Terminated":     on[*actor.Terminated](stopSelf),
		"in Terminated, and again for each report": func(ctx actor.Context) {
			if _, ok := ctx.Message().(*actor.Started); !ok {
				stopSelf(ctx)
			}
		},
		"in a continuation": on[*actor.Started](func(ctx actor.Context) {
			reenter(ctx, time.Second, func() { stopSelf(ctx) })
			time.Sleep(time.Minute)
		}),
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, h *harness) {
				var got []string
				p := h.newParent()
				p.run(actorTask(actor.PropsFromFunc(func(ctx actor.Context) {
					switch msg := ctx.Message().(type) {
					case *actor.Started:
						ctx.Poison(ctx.Spawn(reportsOnStopping(batch{"a", "b"})))
						time.Sleep(time.Second)
					case string:
						got = append(got, msg)
					}
					stop(ctx)
				})))
				check(t, p.result())
				wantEqual(t, "reports", strings.Join(got, " "), "a b")
			})
		})
	}
}

// The child's Terminated overtakes its reports, so it has ended when the actor repeats its Stop.
func TestRepeatedStopDoesNotDropLastReports(t *testing.T) {
	inBubble(t, func(t *testing.T, h *harness) {
		var got []string
		p := h.newParent()
		p.run(actorTask(actor.PropsFromFunc(func(ctx actor.Context) {
			switch msg := ctx.Message().(type) {
			case *actor.Started:
				ctx.Spawn(reportsOnStopping(batch{"a", "b", "c"}))
				stopSelf(ctx)
			case string:
				got = append(got, msg)
				time.Sleep(time.Second)
				stopSelf(ctx)
			}
		})))
		check(t, p.result())
		wantEqual(t, "reports", strings.Join(got, " "), "a b c")
	})
}

func TestBacklogIsDroppedAfterALossOrAPanic(t *testing.T) {
	for name, child := range map[string]actor.ReceiveFunc{
		"loss": idle,
		"panic": on[*actor.Started](func(actor.Context) {
			time.Sleep(time.Second)
			panic("bug")
		}),
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, h *harness) {
				s := &stepper{
					start:    func(ctx actor.Context) { ctx.Spawn(actor.PropsFromFunc(child)) },
					validate: func(actor.Context) { time.Sleep(time.Minute) },
				}
				task := actorTask(actor.PropsFromFunc(s.Receive))
				if name == "loss" {
					task.Locks = []client.Claim{client.Lock("a", client.ExpireAfter(10*time.Second))}
				}
				p := h.newParent()
				p.run(task)
				wantEqual(t, "succeeded", p.result() == nil, false)
				s.wantHandled(t, "")
			})
		})
	}
}

func TestPanicOfANestedJobsActorIsOnlyReported(t *testing.T) {
	inBubble(t, func(t *testing.T, h *harness) {
		nested := actorTask(actor.PropsFromFunc(on[*actor.Started](func(actor.Context) { panic("bug") })))
		nested.Locks = nil
		p := h.newParent()
		p.run(actorTask(actor.PropsFromFunc(func(ctx actor.Context) {
			switch ctx.Message().(type) {
			case *actor.Started:
				ctx.Spawn(job.Props(h.Client, nested))
			case *job.Done:
				stopSelf(ctx)
			}
		})))
		check(t, p.result())
	})
}

package job_test

import (
	"context"
	"errors"
	"io"
	"testing"
	"time"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/job"
)

// panicsOnce returns a task that panics after its first commit, and would succeed if it ran again.
func panicsOnce(commits *int) job.Task {
	return job.Task{Name: "a", Locks: claims("L"), Func: func(context.Context, *client.Group) error {
		time.Sleep(time.Second)
		*commits++
		if *commits == 1 {
			panic("bug")
		}
		return nil
	}}
}

func always(directive actor.Directive) actor.DeciderFunc {
	return func(any) actor.Directive { return directive }
}

func TestDefaultSupervisorDoesNotRepeatAPanic(t *testing.T) {
	inBubble(t, func(t *testing.T, h *harness) {
		commits := 0
		p := h.newParent()
		p.run(panicsOnce(&commits))
		done := p.done()
		wantPanic(t, done.Err)
		wantEqual(t, "attempts", done.Attempts, 1)
		wantEqual(t, "commits", commits, 1)
		h.wantLock("L", "")
	})
}

func TestSupervisorSeesAPanicOnceAfterDone(t *testing.T) {
	for _, directive := range []actor.Directive{actor.RestartDirective, actor.StopDirective, actor.ResumeDirective} {
		t.Run(directive.String(), func(t *testing.T) {
			inBubble(t, func(t *testing.T, h *harness) {
				var p *parent
				decide := func(reason any) actor.Directive {
					p.received <- reason
					return directive
				}
				p = h.newParent(actor.WithSupervisor(actor.NewOneForOneStrategy(3, time.Hour, decide)))
				commits := 0
				p.run(panicsOnce(&commits))
				p.send(func(actor.Context) { time.Sleep(time.Minute) }) // so that a failure could overtake Done
				wantPanic(t, expect[*job.Done](p).Err)
				wantEqual(t, "reason", expect[string](p), "bug")
				expect[*actor.Terminated](p)
				wantEqual(t, "commits", commits, 1)
			})
		})
	}
}

func TestGuardianSeesAPanic(t *testing.T) {
	inBubble(t, func(t *testing.T, h *harness) {
		reasons := make(chan any, 2)
		guardian := actor.NewOneForOneStrategy(3, time.Hour, func(reason any) actor.Directive {
			reasons <- reason
			return actor.RestartDirective
		})
		commits := 0
		pid := h.System.Root.Copy().WithGuardian(guardian).Spawn(job.Props(h.Client, panicsOnce(&commits)))
		time.Sleep(time.Minute)
		wantEqual(t, "failures", len(reasons), 1)
		wantEqual(t, "commits", commits, 1)
		_, alive := h.System.ProcessRegistry.Get(pid)
		wantEqual(t, "alive", alive, false)
	})
}

func TestPanicStopsTheSiblingsUnderAllForOne(t *testing.T) {
	inBubble(t, func(t *testing.T, h *harness) {
		p := h.newParent(actor.WithSupervisor(actor.NewAllForOneStrategy(3, time.Hour, always(actor.StopDirective))))
		p.run(job.Task{Name: "sibling", Func: workFor(time.Hour)})
		p.run(panicsOnce(new(int)))
		results := p.results(2)
		wantPanic(t, results["a"].Err)
		wantError(t, results["sibling"].Err, context.Canceled)
	})
}

func TestPanicRestartsOnlyTheSiblingsUnderAllForOne(t *testing.T) {
	inBubble(t, func(t *testing.T, h *harness) {
		p := h.newParent(actor.WithSupervisor(actor.NewAllForOneStrategy(3, time.Hour, always(actor.RestartDirective))))
		p.run(job.Task{Name: "sibling", Func: workFor(time.Minute)})
		p.run(panicsOnce(new(int)))
		results := p.results(2)
		wantPanic(t, results["a"].Err)
		wantEqual(t, "attempts of the job that panicked", results["a"].Attempts, 1)
		check(t, results["sibling"].Err)
		wantEqual(t, "attempts of its sibling", results["sibling"].Attempts, 2)
	})
}

func TestEscalationFollowsDone(t *testing.T) {
	inBubble(t, func(t *testing.T, h *harness) {
		var p *parent
		p = h.newParent(actor.WithSupervisor(actor.NewOneForOneStrategy(0, 0, func(reason any) actor.Directive {
			p.received <- reason
			return actor.StopDirective
		})))
		scheduler := actor.PropsFromFunc(func(ctx actor.Context) {
			switch msg := ctx.Message().(type) {
			case *actor.Started:
				ctx.Spawn(job.Props(h.Client, panicsOnce(new(int))))
				time.Sleep(time.Minute) // so that a failure could overtake Done
			case *job.Done:
				p.received <- msg
			}
		}, actor.WithSupervisor(actor.NewOneForOneStrategy(0, 0, always(actor.EscalateDirective))))
		p.send(func(ctx actor.Context) { ctx.Spawn(scheduler) })
		wantPanic(t, expect[*job.Done](p).Err)
		wantEqual(t, "reason", expect[string](p), "bug")
		expect[*actor.Terminated](p)
	})
}

func TestDelayedRestartDoesNotReachTheNextJobWithTheName(t *testing.T) {
	inBubble(t, func(t *testing.T, h *harness) {
		p := h.newParent(actor.WithSupervisor(actor.NewExponentialBackoffStrategy(time.Hour, time.Second)))
		spawn := func(task job.Task) {
			p.send(func(ctx actor.Context) {
				_, err := ctx.SpawnNamed(job.Props(h.Client, task), "export")
				wantError(t, err, nil)
			})
		}
		spawn(panicsOnce(new(int)))
		wantPanic(t, p.result())
		spawn(job.Task{Func: workFor(time.Minute)})
		wantEqual(t, "attempts of the next job", p.done().Attempts, 1)
	})
}

func TestPanicWithAMinHoldDoesNotLookSkipped(t *testing.T) {
	inBubble(t, func(t *testing.T, h *harness) {
		task := panicsOnce(new(int))
		task.Locks = []client.Claim{client.Lock("L", client.MinHold(time.Hour), client.NoWait())}
		p := h.newParent()
		p.run(task)
		err := p.result()
		wantPanic(t, err)
		wantEqual(t, "matches ErrLocked", errors.Is(err, client.ErrLocked), false)
	})
}

func TestSiblingRestartDoesNotRepeatWorkThatHasFailed(t *testing.T) {
	inBubble(t, func(t *testing.T, h *harness) {
		runs := 0
		slow := func(next actor.ReceiverFunc) actor.ReceiverFunc {
			return func(ctx actor.ReceiverContext, e *actor.MessageEnvelope) {
				next(ctx, e)
				if _, ok := e.Message.(*actor.Started); ok {
					time.Sleep(5 * time.Second)
				}
			}
		}
		p := h.newParent(actor.WithSupervisor(actor.NewAllForOneStrategy(3, time.Hour, always(actor.RestartDirective))))
		p.send(func(ctx actor.Context) {
			ctx.Spawn(job.Props(h.Client, job.Task{Name: "b", Func: func(context.Context, *client.Group) error {
				if runs++; runs == 1 {
					return io.EOF
				}
				return nil
			}}, actor.WithReceiverMiddleware(slow)))
		})
		p.run(panicsOnce(new(int)))
		wantError(t, p.results(2)["b"].Err, io.EOF)
		wantEqual(t, "runs", runs, 1)
	})
}

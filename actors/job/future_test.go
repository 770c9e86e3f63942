package job_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/job"
)

func TestFutureReceivesGrant(t *testing.T) {
	inBubble(t, func(t *testing.T, h *harness) {
		a := h.spawn("a")
		req := &job.Acquire{Lock: "L", Options: minHold}
		response, err := h.System.Root.RequestFuture(a.session(), req, time.Second).Result()
		check(t, err)
		time.Sleep(time.Minute)
		check(t, response.(*job.Granted).Lease.Context().Err())
		check(t, h.System.Root.StopFuture(a.pid).Wait())
		h.wantLock("L", "(min hold)")
	})
}

// This test also fails if the process of a future loses its undocumented PipeTo method.
func TestFutureTimeoutWithdrawsAcquire(t *testing.T) {
	inBubble(t, func(t *testing.T, h *harness) {
		h.spawn("other").acquire("L")
		session := h.spawn("a").session()
		running := h.System.Root.RequestFuture(session, &job.Acquire{Lock: "L"}, 2*time.Second)
		pending := h.System.Root.RequestFuture(session, &job.Acquire{Lock: "M"}, time.Second)
		h.wantLock("L", "other <a")
		wantError(t, pending.Wait(), actor.ErrTimeout)
		wantError(t, running.Wait(), actor.ErrTimeout)
		h.wantLock("L", "other")
		h.wantLock("M", "")
	})
}

func TestExpiredFutureAcquiresNothing(t *testing.T) {
	inBubble(t, func(t *testing.T, h *harness) {
		future := actor.NewFuture(h.System, time.Second)
		wantError(t, future.Wait(), actor.ErrTimeout)
		session := h.spawn("a").session()
		h.System.Root.RequestWithCustomSender(session, &job.Acquire{Lock: "L"}, future.PID())
		h.wantLock("L", "")
	})
}

// A lateFuture times out just as its response arrives.
type lateFuture struct {
	actor.Process
	root *actor.RootContext
	pipe *actor.PID
}

func (f *lateFuture) PipeTo(pids ...*actor.PID)       { f.pipe = pids[0] }
func (f *lateFuture) SendUserMessage(*actor.PID, any) { f.root.Send(f.pipe, actor.ErrTimeout) }

func (p *probe) requestWithLateFuture(req *job.Acquire) {
	future, _ := p.System.ProcessRegistry.Add(&lateFuture{root: p.System.Root}, "late")
	p.System.Root.RequestWithCustomSender(p.session(), req, future)
}

func TestGrantThatRacesWithTimeoutIsAbandoned(t *testing.T) {
	inBubble(t, func(t *testing.T, h *harness) {
		a := h.spawn("a")
		a.requestWithLateFuture(&job.Acquire{Lock: "L", Options: minHold})
		h.wantLock("L", "")
		next := a.acquire("L")
		wantEqual(t, "token", next.Token(), 2)
	})
}

func TestDeadlockThatRacesWithTimeoutSendsLost(t *testing.T) {
	inBubble(t, func(t *testing.T, h *harness) {
		older, victim, _ := startDeadlock(h)
		older.send(&job.Acquire{Lock: "B"})
		victim.requestWithLateFuture(&job.Acquire{Lock: "A"})
		wantError(t, expect[*job.Lost](victim).Err, client.ErrDeadlock)
		endDeadlock(older, victim)
	})
}

func TestWithdrawnFutureFails(t *testing.T) {
	for want, msg := range map[error]any{context.Canceled: &job.ReleaseAll{}, client.ErrClosed: &actor.PoisonPill{}} {
		inBubble(t, func(t *testing.T, h *harness) {
			h.spawn("other").acquire("L")
			a := h.spawn("a")
			future := h.System.Root.RequestFuture(a.session(), &job.Acquire{Lock: "L"}, time.Hour)
			a.workers.Go(func() {
				response, err := future.Result()
				if failed, ok := response.(*job.Failed); ok {
					err = failed.Err
				}
				wantError(t, err, want)
			})
			synctest.Wait()
			a.send(msg)
			h.wantLock("L", "other")
		})
	}
}

func TestObsoleteContinuationIsDropped(t *testing.T) {
	acquire := func(lock string) func(actor.Context, *actor.PID) *actor.Future {
		return func(ctx actor.Context, session *actor.PID) *actor.Future {
			return ctx.RequestFuture(session, &job.Acquire{Lock: lock}, time.Second)
		}
	}
	timer := func(ctx actor.Context, _ *actor.PID) *actor.Future {
		return actor.NewFuture(ctx.ActorSystem(), time.Minute)
	}
	restart := func(actor.Context, *actor.PID) { panic("bug") }
	releaseAll := func(ctx actor.Context, session *actor.PID) {
		time.Sleep(2 * time.Second) // the continuation arrives in the mailbox
		ctx.Send(session, &job.ReleaseAll{})
	}
	tests := map[string]struct {
		future func(actor.Context, *actor.PID) *actor.Future
		then   step
	}{
		"acquire and restart":    {acquire("busy"), restart},
		"timer and restart":      {timer, restart},
		"grant and ReleaseAll":   {acquire("free"), releaseAll},
		"timeout and ReleaseAll": {acquire("busy"), releaseAll},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, h *harness) {
				h.spawn("other").acquire("busy")
				h.spawn("a").do(func(ctx actor.Context, session *actor.PID) {
					ctx.ReenterAfter(tt.future(ctx, session), func(response any, err error) {
						t.Errorf("the continuation ran with %v, %v", response, err)
					})
					tt.then(ctx, session)
				})
				time.Sleep(2 * time.Minute)
				h.wantLock("free", "")
			})
		})
	}
}

func TestReleaseAllSilencesEveryFuture(t *testing.T) {
	inBubble(t, func(t *testing.T, h *harness) {
		h.spawn("holder").acquire("L")
		p := h.spawn("waiter")
		p.do(func(ctx actor.Context, session *actor.PID) {
			first := ctx.RequestFuture(session, &job.Acquire{Lock: "L"}, time.Second)
			second := ctx.RequestFuture(session, &job.Acquire{Lock: "M"}, time.Second)
			// Both futures time out before the job's next message.
			time.Sleep(2 * time.Second)
			ctx.Send(session, &job.ReleaseAll{})
			for _, future := range []*actor.Future{first, second} {
				ctx.ReenterAfter(future, func(_ any, err error) { t.Errorf("a continuation ran with %v", err) })
			}
		})
		time.Sleep(3 * time.Second)
	})
}

func TestReleaseAllSilencesFutureOfEarlierMessage(t *testing.T) {
	inBubble(t, func(t *testing.T, h *harness) {
		h.spawn("holder").acquire("L")
		p := h.spawn("waiter")
		var future *actor.Future
		p.do(func(ctx actor.Context, session *actor.PID) {
			future = ctx.RequestFuture(session, &job.Acquire{Lock: "L"}, time.Second)
		})
		time.Sleep(2 * time.Second)
		p.do(func(ctx actor.Context, session *actor.PID) {
			ctx.ReenterAfter(future, func(_ any, err error) {
				t.Errorf("the continuation ran with %v", err)
			})
			ctx.Send(session, &job.ReleaseAll{})
		})
		time.Sleep(time.Second)
	})
}

func TestMessageByValueFails(t *testing.T) {
	inBubble(t, func(t *testing.T, h *harness) {
		session := h.spawn("a").session()
		future := h.System.Root.RequestFuture(session, job.Acquire{Lock: "L"}, time.Second)
		response, err := future.Result()
		check(t, err)
		wantError(t, response.(*job.Failed).Err, client.ErrInvalidArgument)
	})
}

func TestDroppedGrantLeavesNoMinHold(t *testing.T) {
	drops := map[string]step{
		"ReleaseAll": func(ctx actor.Context, session *actor.PID) {
			ctx.Send(session, &job.ReleaseAll{})
		},
		"stop": func(actor.Context, *actor.PID) {},
	}
	for name, drop := range drops {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, h *harness) {
				h.spawn("a").do(func(ctx actor.Context, session *actor.PID) {
					acquire := &job.Acquire{Lock: "L", Options: []client.Option{client.MinHold(time.Hour)}}
					future := ctx.RequestFuture(session, acquire, time.Minute)
					if name == "stop" {
						// The stop is then ahead of the continuation in the mailbox.
						ctx.Stop(ctx.Self())
					}
					ctx.ReenterAfter(future, func(any, error) { t.Error("the continuation ran") })
					time.Sleep(time.Second)
					drop(ctx, session)
				})
				time.Sleep(2 * time.Second)
				h.spawn("b").acquire("L", client.NoWait())
			})
		})
	}
}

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

// A job in the client's backlog has no goroutine that could notice these.
func TestJobInTheBacklogEndsInEveryWay(t *testing.T) {
	const after = 7 * time.Second
	type scene struct {
		*harness
		pid            *actor.PID
		cancel, drain  context.CancelFunc
		releaseTheLock func() error
	}
	for name, tt := range map[string]struct {
		wait time.Duration
		end  func(scene)
		want error
	}{
		"granted":     {0, func(s scene) { s.releaseTheLock() }, nil},
		"Wait":        {after, func(scene) {}, client.ErrLocked},
		"Context":     {0, func(s scene) { s.cancel() }, context.Canceled},
		"WaitContext": {0, func(s scene) { s.drain() }, context.Canceled},
		"stopped":     {0, func(s scene) { s.System.Root.Stop(s.pid) }, context.Canceled},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, h *harness) {
				holder, err := h.Client.NewSession(t.Context(), "holder")
				check(t, err)
				defer holder.Close()
				_, err = holder.Acquire(t.Context(), "L")
				check(t, err)
				nothing := func(context.Context, *client.Group) error { return nil }
				for h.Client.Backlog() == 0 {
					go h.Client.Run(t.Context(), client.Job{Locks: claims("L")}, nothing)
					synctest.Wait()
				}

				s := scene{harness: h, releaseTheLock: holder.Close}
				task := job.Task{Locks: claims("L"), Wait: tt.wait, Func: nothing}
				task.Context, s.cancel = context.WithCancel(t.Context())
				task.WaitContext, s.drain = context.WithCancel(t.Context())
				p := h.newParent()
				began := time.Now()
				s.pid = p.run(task)
				wantEqual(t, "jobs in the backlog", h.Client.Backlog(), 2)
				time.AfterFunc(after, func() { tt.end(s) })

				done := p.done()
				wantError(t, done.Err, tt.want)
				wantEqual(t, "time until Done", time.Since(began), after)
				wantEqual(t, "Waited", done.Result.Waited, after)
				if n := h.Client.Backlog(); n > 1 {
					t.Errorf("%d jobs remain in the backlog", n)
				}
			})
		})
	}
}

// A slowContext takes a second to look up a value, which delays a job on its way to the backlog.
type slowContext struct{ context.Context }

func (c slowContext) Value(key any) any {
	time.Sleep(time.Second)
	return c.Context.Value(key)
}

func TestJobThatIsStoppedOnItsWayToTheBacklogEnds(t *testing.T) {
	inBubble(t, func(t *testing.T, h *harness) {
		h.hold("holder", "L")
		nothing := func(context.Context, *client.Group) error { return nil }
		for h.Client.Backlog() == 0 {
			go h.Client.Run(t.Context(), client.Job{Locks: claims("L")}, nothing)
			synctest.Wait()
		}

		p := h.newParent()
		pid := p.run(job.Task{Context: slowContext{context.Background()}, Locks: claims("L"), Func: nothing})
		h.System.Root.Stop(pid)
		wantError(t, p.result(), context.Canceled)
	})
}

func TestJobWithoutAClientIsRejected(t *testing.T) {
	inBubble(t, func(t *testing.T, h *harness) {
		p := h.newParent()
		p.send(func(ctx actor.Context) {
			ctx.Spawn(job.Props(nil, job.Task{Func: func(context.Context, *client.Group) error { return nil }}))
		})
		wantEqual(t, "outcome", p.done().Result.Outcome, client.Rejected)
	})
}

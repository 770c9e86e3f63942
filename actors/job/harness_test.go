package job_test

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/job"
	"github.com/leasekeeper/lkactor/actors/locktest"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

const defaultTTL = 15 * time.Second

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantError(t *testing.T, err, want error) {
	t.Helper()
	if !errors.Is(err, want) {
		t.Errorf("got error %v, want %v", err, want)
	}
}

func wantEqual[T comparable](t *testing.T, what string, got, want T) {
	t.Helper()
	if got != want {
		t.Errorf("%s = %v, want %v", what, got, want)
	}
}

// sleep waits for d, or until ctx is done.
func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

type harness struct {
	*locktest.Env
	t *testing.T
}

// inBubble is locktest.Run with a check for leaked session actors and processes.
func inBubble(t *testing.T, test func(*testing.T, *harness)) {
	locktest.Run(t, func(t *testing.T, env *locktest.Env) {
		t.Cleanup(func() {
			time.Sleep(time.Minute) // for the jobs that are stopping
			for _, shard := range env.System.ProcessRegistry.LocalPIDs.LocalPIDs {
				shard.IterCb(func(id string, _ any) {
					if strings.Contains(id, "/session") || strings.HasPrefix(id, "lkactor-outcome") {
						t.Errorf("process %s leaked", id)
					}
				})
			}
		})
		test(t, &harness{env, t})
	})
}

func (h *harness) lock(name string) *pb.Lock {
	synctest.Wait()
	lock, err := h.Client.GetLock(h.t.Context(), name)
	check(h.t, err)
	return lock
}

// wantLock checks a lock's state, written as in "holder <waiter <waiter" or "(min hold)".
func (h *harness) wantLock(name, want string) {
	h.t.Helper()
	lock := h.lock(name)
	var parts []string
	if lock.MinHold != nil {
		parts = append(parts, "(min hold)")
	}
	for _, holder := range lock.Holders {
		parts = append(parts, holder.Session.Name)
	}
	for _, waiter := range lock.Waiters {
		parts = append(parts, "<"+waiter.Session.Name)
	}
	wantEqual(h.t, "lock "+name, strings.Join(parts, " "), want)
}

// crossStopAndRestart delivers a restart that a supervisor sent just before the actor stopped.
func (h *harness) crossStopAndRestart(pid *actor.PID) {
	process, _ := h.System.ProcessRegistry.Get(pid)
	process.Stop(pid)
	process.SendSystemMessage(pid, &actor.Restart{})
	time.Sleep(time.Minute)
}

// An inbox records the messages that an actor receives.
type inbox struct {
	*harness
	pid      *actor.PID
	received chan any
}

// start spawns the actor. When the test ends, it stops the actor and checks that the test has
// expected all messages.
func (in *inbox) start(h *harness, props *actor.Props) {
	in.harness = h
	in.received = make(chan any, 2048)
	in.pid = h.System.Root.Spawn(props)
	h.t.Cleanup(func() {
		time.Sleep(time.Minute)
		check(h.t, h.System.Root.StopFuture(in.pid).Wait())
		in.wantNothing()
	})
}

func (in *inbox) send(msg any) { in.System.Root.Send(in.pid, msg) }

func (in *inbox) next() any {
	select {
	case msg := <-in.received:
		return msg
	case <-time.After(time.Hour):
		return nil
	}
}

func (in *inbox) test() *testing.T { return in.t }

func (in *inbox) wantNothing() {
	in.t.Helper()
	synctest.Wait()
	if len(in.received) > 0 {
		msg := <-in.received
		in.t.Errorf("received an unexpected %T %+v", msg, msg)
	}
}

func expect[T any](in interface {
	next() any
	test() *testing.T
}) T {
	in.test().Helper()
	msg := in.next()
	typed, ok := msg.(T)
	if !ok {
		in.test().Fatalf("received %T %+v, want %T", msg, msg, typed)
	}
	return typed
}

// A step is code that a probe runs in its Receive method.
type step func(ctx actor.Context, session *actor.PID)

// A probe is a job that the test controls. It forwards requests to its session, runs functions, and
// records the responses.
type probe struct {
	inbox
	workers sync.WaitGroup
}

func (h *harness) spawn(name string) *probe {
	p := new(probe)
	newJob := func(session *actor.PID) actor.Actor {
		return actor.ReceiveFunc(func(ctx actor.Context) {
			switch msg := ctx.Message().(type) {
			case *job.Acquire, *job.Renew, *job.Release, *job.ReleaseAll:
				ctx.Send(session, msg)
			case func():
				msg()
			case step:
				msg(ctx, session)
			case *job.Granted, *job.Failed, *job.Lost, *actor.Terminated:
				p.received <- msg
			case *actor.Stopping, *actor.Restarting:
				p.workers.Wait()
			}
		})
	}
	producer := job.Producer(h.Client, name, newJob)
	p.start(h, actor.PropsFromProducer(producer))
	return p
}

func (p *probe) do(s step) { p.send(s) }

// session returns the PID of the job's session actor.
func (p *probe) session() *actor.PID {
	p.do(func(_ actor.Context, session *actor.PID) { p.received <- session })
	return expect[*actor.PID](p)
}

func (p *probe) acquire(lock string, opts ...client.Option) *job.Lease {
	p.t.Helper()
	p.send(&job.Acquire{Lock: lock, Options: opts})
	return expect[*job.Granted](p).Lease
}

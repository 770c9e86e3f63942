package job_test

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/job"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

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

type harness struct {
	t      *testing.T
	system *actor.ActorSystem
	client *client.Client // reaches the engine by its PID
}

func inBubble(t *testing.T, test func(*testing.T, *harness)) {
	synctest.Test(t, func(t *testing.T) {
		system := actor.NewActorSystem(actor.WithLoggerFactory(func(*actor.ActorSystem) *slog.Logger {
			return slog.New(slog.DiscardHandler)
		}))
		engine, err := actors.Start(system, actors.Config{})
		check(t, err)
		h := &harness{t, system, client.New(job.NewTransport(system, engine.PID()))}
		t.Cleanup(func() {
			for s, err := range h.client.Sessions(context.Background(), "") {
				t.Errorf("a stopped job left session %v (error %v)", s, err)
			}
			check(t, engine.Stop(context.Background()))
			time.Sleep(time.Minute) // for the goroutine that throttles Proto.Actor's dead letter log
		})
		test(t, h)
	})
}

func (h *harness) lock(name string) *pb.Lock {
	synctest.Wait()
	lock, err := h.client.GetLock(h.t.Context(), name)
	check(h.t, err)
	return lock
}

// A probe is a job that the test controls. It forwards requests to its session, runs functions, and
// records the responses.
type probe struct {
	*harness
	pid      *actor.PID
	received chan any
	workers  sync.WaitGroup
}

func (h *harness) spawn(name string) *probe {
	p := &probe{harness: h, received: make(chan any, 16)}
	newJob := func(session *actor.PID) actor.Actor {
		return actor.ReceiveFunc(func(ctx actor.Context) {
			switch msg := ctx.Message().(type) {
			case *job.Acquire, *job.Renew, *job.Release:
				ctx.Send(session, msg)
			case func():
				msg()
			case *job.Granted, *job.Failed, *job.Lost, *actor.Terminated:
				p.received <- msg
			case *actor.Stopping, *actor.Restarting:
				p.workers.Wait()
			}
		})
	}
	p.pid = h.system.Root.Spawn(actor.PropsFromProducer(job.Producer(h.client, name, newJob)))
	h.t.Cleanup(func() {
		synctest.Wait()
		check(h.t, h.system.Root.StopFuture(p.pid).Wait())
		if len(p.received) > 0 {
			h.t.Errorf("%s received an unexpected %T", name, <-p.received)
		}
	})
	return p
}

func (p *probe) send(msg any) { p.system.Root.Send(p.pid, msg) }

func (p *probe) acquire(lock string, opts ...client.Option) *job.Lease {
	p.t.Helper()
	p.send(&job.Acquire{Lock: lock, Options: opts})
	return expect[*job.Granted](p).Lease
}

func expect[T any](p *probe) T {
	p.t.Helper()
	var msg any
	select {
	case msg = <-p.received:
	case <-time.After(time.Hour):
	}
	typed, ok := msg.(T)
	if !ok {
		p.t.Fatalf("received %T %v, want %T", msg, msg, typed)
	}
	return typed
}

func TestReleaseDoesNotWaitForPendingAcquires(t *testing.T) {
	inBubble(t, func(t *testing.T, h *harness) {
		a, b := h.spawn("a"), h.spawn("b")
		first, second := a.acquire("A"), b.acquire("B")
		a.send(&job.Acquire{Lock: "B"})
		a.send(&job.Release{Lease: first})
		a.send(&job.Acquire{Lock: "A"})
		time.Sleep(time.Minute)
		if lock := h.lock("A"); lock.HolderCount != 0 {
			t.Errorf("lock was not released: %v", lock)
		}
		b.send(&job.Release{Lease: second})
		for _, want := range []string{"B", "A"} {
			if l := expect[*job.Granted](a).Lease; l.Lock() != want || l.Token() != 2 {
				t.Errorf("granted %s with token %d, want %s with token 2", l.Lock(), l.Token(), want)
			}
		}
	})
}

func TestFailedAcquire(t *testing.T) {
	inBubble(t, func(t *testing.T, h *harness) {
		h.spawn("a").acquire("L")
		b := h.spawn("b")
		for want, req := range map[error]*job.Acquire{
			client.ErrLocked:          {Lock: "L", Options: []client.Option{client.NoWait()}},
			context.DeadlineExceeded:  {Lock: "L", Timeout: time.Second},
			client.ErrInvalidArgument: {Lock: "\xff"},
		} {
			b.send(req)
			wantError(t, expect[*job.Failed](b).Err, want)
		}
		for range 1025 {
			b.send(&job.Acquire{Lock: "L"})
		}
		wantError(t, expect[*job.Failed](b).Err, client.ErrLimitExceeded)
	})
}

func TestLeaseIsLostWithoutRenew(t *testing.T) {
	inBubble(t, func(t *testing.T, h *harness) {
		a := h.spawn("a")
		l := a.acquire("L", client.TTL(time.Second))
		a.send(&job.Renew{Lease: l, TTL: time.Minute})
		a.send(&job.Renew{Lease: l, TTL: -1})
		wantError(t, expect[*job.Failed](a).Err, client.ErrInvalidArgument)
		time.Sleep(59 * time.Second)
		check(t, l.Context().Err())
		if lost := expect[*job.Lost](a); lost.Lease != l || l.Context().Err() == nil {
			t.Errorf("got %v, want the granted lease with a canceled context", lost)
		}
	})
}

func TestEndedSessionIsReplaced(t *testing.T) {
	inBubble(t, func(t *testing.T, h *harness) {
		a := h.spawn("a")
		a.acquire("L")
		_, err := h.client.RevokeSession(t.Context(), h.lock("L").Holders[0].Session.Id, true)
		check(t, err)
		wantError(t, expect[*job.Lost](a).Err, client.ErrSessionNotFound)
		a.acquire("L")
	})
}

func TestLockPassesOnAfterWorkersFinish(t *testing.T) {
	for name, msg := range map[string]any{"stop": &actor.PoisonPill{}, "restart": func() { panic("bug") }} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, h *harness) {
				const cleanup = time.Minute // several TTLs
				a := h.spawn("a")
				l, start := a.acquire("L"), time.Now()
				a.workers.Go(func() {
					<-l.Context().Done()
					time.Sleep(cleanup)
				})
				a.send(msg)
				h.spawn("b").acquire("L")
				if waited := time.Since(start); waited != cleanup {
					t.Errorf("the lock passed on after %v, want %v", waited, cleanup)
				}
			})
		})
	}
}

func TestRestartedJobDoesNotReceiveOldGrant(t *testing.T) {
	inBubble(t, func(t *testing.T, h *harness) {
		a, b := h.spawn("a"), h.spawn("b")
		l := b.acquire("L")
		a.send(&job.Acquire{Lock: "L", Options: []client.Option{client.MinHold(time.Hour)}})
		a.send(func() {
			b.send(&job.Release{Lease: l})
			time.Sleep(time.Second) // token 2 arrives in the mailbox
			panic("bug")
		})
		start := time.Now()
		if token := a.acquire("L").Token(); token != 3 {
			t.Errorf("token = %d, want 3", token)
		}
		if waited := time.Since(start); waited > time.Minute {
			t.Errorf("waited %v for the minimum hold of a lease that was never used", waited)
		}
	})
}

func TestTransportNamesMissingEngine(t *testing.T) {
	inBubble(t, func(t *testing.T, h *harness) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := client.New(job.NewTransport(h.system, h.system.NewLocalPID("typo"))).NewSession(ctx, "a")
		if err == nil || !strings.Contains(err.Error(), `no engine "typo"`) {
			t.Errorf("got error %v, want one that names the engine", err)
		}
	})
}

func TestNilLeaseKeepsTheSession(t *testing.T) {
	inBubble(t, func(t *testing.T, h *harness) {
		p := h.spawn("a")
		l := p.acquire("L")
		p.send(&job.Release{})
		p.send(&job.Renew{TTL: time.Second})
		wantError(t, expect[*job.Failed](p).Err, client.ErrInvalidArgument)
		check(t, l.Context().Err())
	})
}

func TestTransportRetriesAnEngineThatRestarts(t *testing.T) {
	inBubble(t, func(t *testing.T, h *harness) {
		resp := pb.Errorf(pb.Reason_REASON_STOPPED, "stopped").Response()
		engine := h.system.Root.Spawn(actor.PropsFromFunc(func(ctx actor.Context) {
			if _, ok := ctx.Message().(*pb.Request); ok {
				ctx.Respond(resp)
				resp = &pb.Response{Result: &pb.Response_GetLock{GetLock: &pb.GetLockResponse{}}}
			}
		}))
		_, err := client.New(job.NewTransport(h.system, engine)).GetLock(t.Context(), "L")
		check(t, err)
	})
}

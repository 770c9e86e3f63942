package job_test

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/job"
)

func TestReleaseDoesNotWaitForPendingAcquires(t *testing.T) {
	inBubble(t, func(t *testing.T, h *harness) {
		a := h.spawn("a")
		b := h.spawn("b")
		first := a.acquire("A")
		second := b.acquire("B")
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
			client.ErrInvalidArgument: {Lock: ""},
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
		_, err := h.Client.RevokeSession(t.Context(), h.lock("L").Holders[0].Session.Id, true)
		check(t, err)
		wantError(t, expect[*job.Lost](a).Err, client.ErrSessionNotFound)
		a.acquire("L")
	})
}

func TestLockPassesOnAfterWorkersFinish(t *testing.T) {
	messages := map[string]any{
		"stop":    &actor.PoisonPill{},
		"restart": func() { panic("bug") },
	}
	for name, msg := range messages {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, h *harness) {
				const cleanup = time.Minute // several TTLs
				a := h.spawn("a")
				l := a.acquire("L")
				start := time.Now()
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
		a := h.spawn("a")
		b := h.spawn("b")
		l := b.acquire("L")
		a.send(&job.Acquire{Lock: "L", Options: []client.Option{client.MinHold(time.Hour)}})
		a.send(func() {
			b.send(&job.Release{Lease: l})
			time.Sleep(time.Second) // token 2 arrives in the mailbox
			panic("bug")
		})
		start := time.Now()
		next := a.acquire("L")
		if token := next.Token(); token != 3 {
			t.Errorf("token = %d, want 3", token)
		}
		if waited := time.Since(start); waited > time.Minute {
			t.Errorf("waited %v for the minimum hold of a lease that was never used", waited)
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

var minHold = []client.Option{client.MinHold(time.Hour)}

func TestReleaseSilencesMailbox(t *testing.T) {
	releases := map[string]func(actor.Context, *actor.PID, *job.Lease){
		"Release": func(ctx actor.Context, s *actor.PID, l *job.Lease) {
			ctx.Send(s, &job.Release{Lease: l})
		},
		"ReleaseAll": func(ctx actor.Context, s *actor.PID, _ *job.Lease) {
			ctx.Send(s, &job.ReleaseAll{})
		},
		"method": func(_ actor.Context, _ *actor.PID, l *job.Lease) {
			l.Release(context.Background())
		},
	}
	for name, release := range releases {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, h *harness) {
				a := h.spawn("a")
				l := a.acquire("L", client.TTL(time.Second))
				a.do(func(ctx actor.Context, session *actor.PID) {
					ctx.Send(session, &job.Renew{Lease: l, TTL: -1})
					time.Sleep(2 * time.Second) // Failed and Lost arrive in the mailbox
					release(ctx, session, l)
				})
				next := a.acquire("L")
				wantEqual(t, "token", next.Token(), 2)
			})
		})
	}
}

func TestReleaseAllStartsOver(t *testing.T) {
	inBubble(t, func(t *testing.T, h *harness) {
		h.spawn("other").acquire("busy")
		a := h.spawn("a")
		a.acquire("used", minHold...)
		session := h.lock("used").Holders[0].Session.Id
		a.do(func(ctx actor.Context, session *actor.PID) {
			ctx.Send(session, &job.Acquire{Lock: "unseen", Options: minHold})
			ctx.Send(session, &job.Acquire{Lock: ""})
			ctx.Send(session, &job.Acquire{Lock: "busy"})
			ctx.Send(session, &job.Acquire{Lock: "pending"})
			time.Sleep(time.Second) // Granted and Failed arrive in the mailbox
			ctx.Send(session, &job.ReleaseAll{})
		})
		next := a.acquire("next")
		wantEqual(t, "lock", next.Lock(), "next")
		wantEqual(t, "session", h.lock("next").Holders[0].Session.Id, session)
		h.wantLock("used", "(min hold)")
		h.wantLock("unseen", "")
		h.wantLock("busy", "other")
		h.wantLock("pending", "")
	})
}

// startDeadlock returns an older job that holds A, and a victim that holds B and C.
func startDeadlock(h *harness) (older, victim *probe, held *job.Lease) {
	older = h.spawn("older")
	older.acquire("A")
	victim = h.spawn("victim")
	held = victim.acquire("B")
	victim.acquire("C")
	return older, victim, held
}

// abortUnnoticed makes req end in a deadlock while the victim is disconnected.
func abortUnnoticed(older, victim *probe, req *job.Acquire) {
	victim.send(req)
	synctest.Wait()
	victim.Disconnect("victim")
	older.send(&job.Acquire{Lock: "B"})
	synctest.Wait()
}

// endDeadlock checks that the victim receives nothing more, and that ReleaseAll frees its locks.
func endDeadlock(older, victim *probe) {
	victim.t.Helper()
	time.Sleep(defaultTTL / 2)
	victim.wantNothing()
	victim.wantLock("B", "victim <older")
	victim.send(&job.ReleaseAll{})
	victim.wantLock("B", "older")
	victim.wantLock("C", "")
	expect[*job.Granted](older)
}

func TestDeadlockFailsOnlyTheAcquire(t *testing.T) {
	inBubble(t, func(t *testing.T, h *harness) {
		older, victim, held := startDeadlock(h)
		older.send(&job.Acquire{Lock: "B"})
		victim.send(&job.Acquire{Lock: "A"})
		wantError(t, expect[*job.Failed](victim).Err, client.ErrDeadlock)
		wantError(t, context.Cause(held.Context()), client.ErrDeadlock)
		endDeadlock(older, victim)
	})
}

func TestDeadlockSeenFirstByRenew(t *testing.T) {
	inBubble(t, func(t *testing.T, h *harness) {
		older, victim, held := startDeadlock(h)
		abortUnnoticed(older, victim, &job.Acquire{Lock: "A"})
		h.Reconnect("victim")
		victim.send(&job.Renew{Lease: held, TTL: time.Minute})
		wantError(t, expect[*job.Failed](victim).Err, client.ErrDeadlock)
		endDeadlock(older, victim)
	})
}

func TestDeadlockAfterTimeoutSendsOneLost(t *testing.T) {
	inBubble(t, func(t *testing.T, h *harness) {
		older, victim, _ := startDeadlock(h)
		abortUnnoticed(older, victim, &job.Acquire{Lock: "A", Timeout: time.Second})
		wantError(t, expect[*job.Failed](victim).Err, context.DeadlineExceeded)
		h.Reconnect("victim")
		wantError(t, expect[*job.Lost](victim).Err, client.ErrDeadlock)
		endDeadlock(older, victim)
	})
}

func TestDeadlockAfterTimeoutFailsNextAcquire(t *testing.T) {
	for _, next := range []string{"free", "busy"} {
		t.Run(next, func(t *testing.T) {
			inBubble(t, func(t *testing.T, h *harness) {
				h.spawn("other").acquire("busy")
				older, victim, _ := startDeadlock(h)
				abortUnnoticed(older, victim, &job.Acquire{Lock: "A", Timeout: time.Second})
				expect[*job.Failed](victim)
				victim.send(&job.Acquire{Lock: next})
				synctest.Wait()
				h.Reconnect("victim")
				wantError(t, expect[*job.Failed](victim).Err, client.ErrDeadlock)
				h.wantLock("free", "")
				h.wantLock("busy", "other")
				endDeadlock(older, victim)
			})
		})
	}
}

func TestDeadlockIsReportedForRemainingLease(t *testing.T) {
	inBubble(t, func(t *testing.T, h *harness) {
		older, victim, held := startDeadlock(h)
		abortUnnoticed(older, victim, &job.Acquire{Lock: "A", Timeout: time.Second})
		expect[*job.Failed](victim)
		victim.do(func(ctx actor.Context, session *actor.PID) {
			h.Reconnect("victim")
			time.Sleep(time.Second) // Lost arrives in the mailbox
			ctx.Send(session, &job.Release{Lease: held})
		})
		wantEqual(t, "lost lock", expect[*job.Lost](victim).Lease.Lock(), "C")
		expect[*job.Granted](older)
	})
}

func TestResponseGoesToSender(t *testing.T) {
	inBubble(t, func(t *testing.T, h *harness) {
		a := h.spawn("a")
		helper := h.spawn("helper")
		session := a.session()
		helper.do(func(ctx actor.Context, _ *actor.PID) {
			ctx.Request(session, &job.Acquire{Lock: "L", Options: []client.Option{client.TTL(time.Second)}})
		})
		l := expect[*job.Granted](helper).Lease
		helper.do(func(ctx actor.Context, _ *actor.PID) {
			ctx.Request(session, &job.Renew{Lease: l, TTL: -1})
		})
		wantError(t, expect[*job.Failed](helper).Err, client.ErrInvalidArgument)
		wantEqual(t, "lost lease", expect[*job.Lost](a).Lease, l)
	})
}

func TestNoMessageFollowsStopping(t *testing.T) {
	inBubble(t, func(t *testing.T, h *harness) {
		a := h.spawn("a")
		a.acquire("L")
		h.Disconnect("a") // so that closing the session takes seconds
		h.System.Root.Stop(a.pid)
		time.Sleep(time.Second)
		a.send(func() { t.Error("the job received a message after Stopping") })
	})
}

func TestStoppedJobIsNotRevived(t *testing.T) {
	inBubble(t, func(t *testing.T, h *harness) {
		var lifecycle []string
		newJob := func(*actor.PID) actor.Actor {
			return actor.ReceiveFunc(func(ctx actor.Context) {
				lifecycle = append(lifecycle, fmt.Sprintf("%T", ctx.Message()))
			})
		}
		props := actor.PropsFromProducer(job.Producer(h.Client, "a", newJob))
		pid := h.System.Root.Spawn(props)
		h.crossStopAndRestart(pid)
		synctest.Wait()
		wantEqual(t, "messages", fmt.Sprint(lifecycle), "[*actor.Started *actor.Stopping *actor.Stopped]")
	})
}

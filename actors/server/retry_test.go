package server

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/leasekeeper/lkactor/sequencer/pb"
)

func TestWaitingForALeaderIsCheap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := startOn(t, newPipeListener(), Config{})
		attempts := 0
		began := time.Now()
		err := h.server.retryNotLogged(t.Context(), func() error {
			attempts++
			return pb.Errorf(pb.Reason_REASON_NOT_LOGGED, "no leader")
		})
		waited := time.Since(began)
		if err == nil || waited != leaderWait || attempts > 12 {
			t.Errorf("got %v after %v and %d attempts, want an error after %v and at most 12",
				err, waited, attempts, leaderWait)
		}
	})
}

func TestWaitingCallsWakeWhenTheMemberIsReady(t *testing.T) {
	// The second outage outlasts the wait that an earlier call has started on behalf of all.
	for _, earlier := range []time.Duration{0, leaderWait - unreadyRetryDelay/2} {
		synctest.Test(t, func(t *testing.T) {
			journal := openJournal(t)
			h := startUnready(t, journal)
			go h.server.retryNotLogged(t.Context(), journal.Ready)
			time.Sleep(earlier)

			var attempts [3]int
			var calls sync.WaitGroup
			for i := range attempts {
				calls.Go(func() {
					_ = h.server.retryNotLogged(t.Context(), func() error {
						attempts[i]++
						return journal.Ready()
					})
				})
			}
			time.Sleep(unreadyRetryDelay*7/4 + time.Millisecond)
			startMember(t, newPipeListener(), Config{}, journal)
			began := time.Now()
			calls.Wait()
			if waited := time.Since(began); waited > 10*time.Millisecond {
				t.Errorf("the calls continued %v after the member was ready", waited)
			}
			// A call tries at first, now and then while it waits, and at the end.
			if slices.Min(attempts[:]) < 3 || slices.Max(attempts[:]) > 4 {
				t.Errorf("the calls made %v attempts, want 3 or 4 each", attempts)
			}
		})
	}
}

func TestRetryDelayDoubles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		retries := startOn(t, newPipeListener(), Config{}).server.newBackoff()
		deadline := time.Now().Add(2 * time.Second)
		var pauses []time.Duration
		for began := time.Now(); retries.wait(t.Context(), deadline); began = time.Now() {
			pauses = append(pauses, time.Since(began))
		}
		if got, want := fmt.Sprint(pauses), "[20ms 40ms 80ms 160ms 320ms 500ms 500ms 380ms]"; got != want {
			t.Errorf("got the pauses %s, want %s", got, want)
		}
	})
}

func TestWaitForALeaderEndsEarly(t *testing.T) {
	for name, end := range map[string]func(*harness, context.CancelFunc){
		"the call":   func(_ *harness, cancel context.CancelFunc) { cancel() },
		"the server": func(h *harness, _ context.CancelFunc) { h.server.Close() },
		"the engine": func(h *harness, _ context.CancelFunc) { h.engine.Stop(context.Background()) },
	} {
		synctest.Test(t, func(t *testing.T) {
			h := startOn(t, newPipeListener(), Config{})
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			time.AfterFunc(time.Millisecond, func() { end(h, cancel) })
			retries := h.server.newBackoff()
			if retries.wait(ctx, time.Now().Add(leaderWait)) {
				t.Errorf("another attempt is due after the end of %s", name)
			}
		})
	}
}

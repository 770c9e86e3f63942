package server

import (
	"context"
	"net"
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// This test is not parallel, because it takes all processors.
func TestOverloadedServerRefusesNewSessions(t *testing.T) {
	h := start(t, Config{})
	holder := h.open("holder")

	busy, relax := context.WithCancel(t.Context())
	var hogs sync.WaitGroup
	defer hogs.Wait()
	defer relax()
	for range 4 * maxRunnablePerProcessor * runtime.GOMAXPROCS(0) { // each runs for 10 ms or more before it is preempted
		hogs.Go(func() {
			for busy.Err() == nil {
				continue
			}
		})
	}
	// Stand in for the requests of a fleet. This test's own can take over a second each, and the
	// meter forgets its samples after such a gap.
	hogs.Go(func() {
		for busy.Err() == nil {
			h.server.engine.Overloaded()
			time.Sleep(10 * time.Millisecond)
		}
	})

	var refusal reply
	eventually(t, "a refusal", func() bool {
		refusal = h.callOnce("OpenSession", `{"name": "new"}`)
		return refusal.header.Get("Retry-After") == "1"
	})
	refusal.fails("unavailable", "NOT_LOGGED").has("details.0.debug.retryAfter=1s")
	h.callOnce("KeepAlive", `{"sessionId": %q}`, holder).ok()
	embedded, err := h.engine.Client().NewSession(t.Context(), "embedded")
	check(t, err)
	check(t, embedded.Close())

	eventually(t, "a long run queue", runQueueIsLong)

	relax()
	h.open("afterwards")
}

// An endlessListener always has another connection.
type endlessListener struct{ net.Listener }

func (endlessListener) Accept() (net.Conn, error) {
	c, _ := net.Pipe()
	return c, nil
}

func TestBusyServerDelaysNewConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, tt := range []struct {
			busy, overloaded bool
			want             time.Duration
		}{
			{false, false, 0},
			{false, true, 0},
			{true, false, busyAcceptPause},
			{true, true, overloadedAcceptPause},
		} {
			l := &pacedListener{endlessListener{}, func() bool { return tt.busy }, func() bool { return tt.overloaded }}
			start := time.Now()
			_, err := l.Accept()
			if waited := time.Since(start); err != nil || waited != tt.want {
				t.Errorf("%+v: waited %v; error %v", tt, waited, err)
			}
		}
	})
}

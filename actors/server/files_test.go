package server

import (
	"io"
	"math"
	"net"
	"testing"
	"testing/synctest"
)

func TestFilesAreDivided(t *testing.T) {
	for limit, want := range map[uint64][2]int{
		64:             {16, 16},
		1024:           {256, 384},
		65536:          {1024, 60416},
		math.MaxUint64: {1024, math.MaxInt32 - math.MaxInt32/reservedFileFraction - 1024},
	} {
		if anonymous, owned := divideFiles(limit); [2]int{anonymous, owned} != want {
			t.Errorf("%d files: got %d and %d connections, want %v", limit, anonymous, owned, want)
		}
	}
}

func TestFullMemberServesCallsButKeepsNoConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newPipeListener()
		h := startOn(t, l, Config{Authenticate: byRole})
		h.server.conns.maxOwned = 2
		connect := func(user string) net.Conn {
			conn := l.send(rawCall(user, "ListLocks", 2, "{}"))
			go io.Copy(io.Discard, conn)
			synctest.Wait()
			return conn
		}
		first := connect("viewer 1")
		second := connect("viewer 2")
		if third := connect("viewer 3"); !isClosed(third) || isClosed(first) || isClosed(second) {
			t.Error("only the third connection must be closed")
		}

		job := h.as("user")
		job.callOnce("KeepAlive", `{"sessionId": %q}`, job.open("job")).ok()

		job.callOnce("Acquire", acquireJSON, job.open("holder"), 1, "L").ok(granted)
		poll := job.callOnce("Acquire", acquireJSON, job.open("waiter"), 1, "L").fails("unavailable", "OUTCOME_UNKNOWN")
		if got := poll.header.Get("Retry-After"); got != "1" {
			t.Errorf("a poll that cannot be parked has the Retry-After %q", got)
		}
		job.awaitWaiters("L", 1)

		first.Close()
		synctest.Wait()
		if isClosed(connect("viewer 3")) {
			t.Error("a closed connection must make room for another")
		}
	})
}

func TestUserWithTooManyConnectionsIsNotParked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := startOn(t, newPipeListener(), Config{Authenticate: byRole})
		h.server.usageOf("user").conns.Add(connLimit(h.server.engine.Quota()))
		job := h.as("user")
		job.callOnce("Acquire", acquireJSON, job.open("holder"), 1, "L").ok(granted)
		job.callOnce("Acquire", acquireJSON, job.open("waiter"), 1, "L").fails("unavailable", "OUTCOME_UNKNOWN")
		job.awaitWaiters("L", 1)
	})
}

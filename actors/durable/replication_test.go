package durable

import (
	"bytes"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/leasekeeper/lkactor/sequencer"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

func (m *member) isReady() bool { return m.Ready() == nil }

func TestWatchLeaderAndReady(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newStoppedCluster(t, "a", "b", "c")
		a := c.start("a")
		wantError(t, a.Ready(), "has not joined")
		c.start("b")
		c.start("c")
		leader := c.leader()
		follower := c.next(leader)
		eventually(t, "readiness", follower.isReady)
		synctest.Wait()
		name, changed := follower.WatchLeader()
		equal(t, "leader", name, leader.Member())
		time.Sleep(time.Second)
		must(t, changed.Err())
		must(t, leader.Ready())

		c.isolate(leader, true)
		eventually(t, "a new leader", func() bool { return changed.Err() != nil && follower.isReady() })
		time.Sleep(time.Second)
		wantError(t, leader.Ready(), "no leader")
		follower.stop()
		wantError(t, follower.Ready(), "stopped")
	})
}

// writeValues logs about the given number of bytes without growing the state.
func (m *member) writeValues(size int) {
	write := &pb.WriteRequest{Lock: "L", Key: "k", Value: strings.Repeat("x", 64<<10), Token: 1}
	for range size / len(write.Value) {
		m.do(write)
		synctest.Wait()
	}
}

func TestLargeEntriesAreSentInParts(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, Options{})
		leader := c.leader()
		leader.acquire("L")
		c.converge()
		m := c.next(leader)
		m.stop()
		leader.writeValues(3 * maxAppendBytes)
		c.options = slowDisk(50 * time.Millisecond)
		m = c.start(m.Member())
		for last := m.raft.LastIndex(); last < leader.raft.LastIndex(); {
			eventually(t, "more entries", func() bool { return m.raft.LastIndex() > last })
			n := m.raft.LastIndex() - last
			last += n
			if n*(64<<10) >= maxAppendBytes {
				t.Errorf("one message had %d entries of over 64 KiB", n)
			}
		}
		c.converge()
	})
}

func TestSlowFollowerDoesNotQueueLargeEntries(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, Options{})
		leader := c.leader()
		leader.acquire("L")
		c.converge()
		m := c.next(leader)
		resume := make(chan struct{})
		// Reply runs on the sequencer, and so blocks the FSM.
		call := &sequencer.Call{
			Request: request(openRequest()),
			Reply:   func(*pb.Response) { <-resume },
		}
		must(t, m.engine.Send(t.Context(), call))
		leader.writeValues(4 << 20)
		if n := m.fsm.backlog(); n == 0 || n > 2*maxAppendEntries {
			t.Errorf("%d entries wait for the FSM", n)
		}
		close(resume)
		c.converge()
	})
}

func TestLogIsThrottled(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		c := newStoppedCluster(t, "a", "b", "c")
		c.logger = slog.New(slog.NewTextHandler(&log, nil))
		c.startAll()
		c.converge()
		leader := c.leader()
		c.next(leader).stop()
		for range 100 {
			for _, line := range []string{"GET / HTTP/1.1", "{}"} {
				conn, err := node{c.network, "stranger"}.Dial(address(leader.Member()), time.Second)
				must(t, err)
				fmt.Fprintln(conn, line)
			}
			time.Sleep(repeatInterval / 120)
		}
		for _, m := range c.members {
			c.crash(m)
		}
		for _, message := range []string{"failed to heartbeat", "handshake failed", "rejected a connection"} {
			if n := strings.Count(log.String(), message); n == 0 || n > len(c.members) {
				t.Errorf("%q was logged %d times", message, n)
			}
		}
	})
}

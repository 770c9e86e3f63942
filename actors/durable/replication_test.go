package durable

import (
	"bytes"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/leasekeeper/lkactor/sequencer/pb"
)

func TestLeaderAndReady(t *testing.T) {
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
		equal(t, "leader", follower.Leader(), leader.Member())
		time.Sleep(time.Second)
		must(t, leader.Ready())

		c.isolate(leader, true)
		eventually(t, "a new leader", func() bool { return follower.Leader() != leader.Member() && follower.isReady() })
		time.Sleep(time.Second)
		wantError(t, leader.Ready(), "no leader")
		follower.stop()
		wantError(t, follower.Ready(), "stopped")
	})
}

// writeValues logs about the given number of bytes without growing the state.
func (m *testMember) writeValues(size int) {
	write := &pb.WriteRequest{Lock: "L", Key: "k", Value: strings.Repeat("x", 64<<10), Token: 1}
	for range size / len(write.Value) {
		m.do(write)
		synctest.Wait()
	}
}

func TestFollowerCatchesUpOverASlowLink(t *testing.T) {
	useLargeSegments(t)
	const bytesPerSecond = 5_000_000 / 8
	for _, source := range []string{"log", "snapshot"} {
		runBubble(t, source, func(t *testing.T) {
			c, _ := newBrakedCluster(t, "a", "b", "c")
			leader := c.lead("a")
			leader.acquire("L")
			c.members["b"].stop()
			// The largest entries take about a second each.
			const size = 6 << 20
			var writers sync.WaitGroup
			for i := range size / (64 << 10) {
				writers.Go(func() {
					leader.do(&pb.WriteRequest{Lock: "L", Key: fmt.Sprint(i), Value: strings.Repeat("x", 64<<10), Token: 1})
				})
			}
			writers.Wait()
			time.Sleep(time.Second)
			for i := 0; i < 2 && source == "snapshot"; i++ {
				leader.openSession()
				must(t, leader.snapshot(t.Context()))
			}

			c.network.between(address("b"), []string{address("a"), address("c")}, func(r *route) {
				r.bytesPerSecond = bytesPerSecond
				r.latency = 20 * time.Millisecond
			})
			c.wantNoElection(func(*testMember) {
				began := time.Now()
				committed := leader.applied()
				b := c.start("b")
				eventually(t, "the member to catch up", func() bool { return b.isReady() && b.applied() >= committed })
				const least = size * time.Second / bytesPerSecond
				if took := time.Since(began); took > least*3/2 {
					t.Errorf("catching up took %v, but the link needs only %v", took, least)
				}
			})
		})
	}
}

// A follower whose sequencer is slow acknowledges nothing, so entries do not pile up in its memory.
func TestSlowFollowerIsSentLittle(t *testing.T) {
	useLargeSegments(t)
	synctest.Test(t, func(t *testing.T) {
		c, _ := newBrakedCluster(t, "a", "b", "c")
		leader := c.lead("a")
		leader.acquire("L")
		c.converge()
		sent := func() (n int) {
			c.network.change(func() { n = c.network.route(address("a"), address("b")).sent })
			return n
		}
		before := sent()
		resume := c.members["b"].hang()
		leader.writeValues(4 << 20)
		time.Sleep(10 * time.Second)
		if n := sent() - before; n > 1<<20 {
			t.Errorf("the follower was sent %d bytes", n)
		}
		resume()
		c.converge()
	})
}

func TestFollowerCatchesUpAfterStalls(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, brakes := newBrakedCluster(t, "a", "b", "c")
		keepAlive := &pb.KeepAliveRequest{SessionId: c.leader().openSession()}
		for range sized(2, 40) {
			leader := c.leader()
			for i := range 100 {
				brakes[c.next(leader)].stalled.Store(i < 80)
				leader.try(keepAlive)
			}
			c.converge()
		}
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
			c.postAsStranger(leader.Member(), "/raft", "")
			time.Sleep(repeatInterval / 120)
		}
		for _, m := range c.members {
			c.crash(m)
		}
		for _, message := range []string{"no connection to member", "refused a request"} {
			if n := strings.Count(log.String(), message); n == 0 || n > len(c.members) {
				t.Errorf("%q was logged %d times", message, n)
			}
		}
	})
}

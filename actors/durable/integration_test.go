//go:build integration

package durable

import (
	"compress/gzip"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

func init() { integration = true }

func TestLogSizeIsBounded(t *testing.T) {
	if testing.Short() {
		t.Skip("writes 48 MiB")
	}
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := start(t, tempDir(t), Options{})
		m.acquire("L")
		m.writeValues(48 << 20)
		info, err := os.Stat(filepath.Join(m.dir, logFile))
		must(t, err)
		if info.Size() > 40<<20 {
			t.Errorf("the log has %d MiB", info.Size()>>20)
		}
	})
}

func TestWaitersKeepPositionAcrossLeaderChange(t *testing.T) {
	t.Parallel()
	for name, depose := range leaderChanges {
		runBubble(t, name, func(t *testing.T) {
			c := newCluster(t, Options{})
			old := c.leader()
			old.acquire("L")
			var waiters sync.WaitGroup
			for i := range 12 {
				waiters.Go(func() {
					err := c.client().WithLock(t.Context(), "L", func(_ context.Context, l *client.Lease) error {
						equal(t, "token", l.Token(), lease.Token(i+2))
						return nil
					})
					equal(t, "error", err, nil)
				})
				eventually(t, "the waiter to queue", func() bool {
					return int(old.lock("L").WaiterCount) == i+1
				})
			}
			depose(c, old)
			time.Sleep(30 * time.Second)
			equal(t, "position of a newcomer", c.leader().acquire("L").Position, 13)
			c.leader().do(&pb.RevokeRequest{Lock: "L", Token: 1, Force: true})
			waiters.Wait()
		})
	}
}

// Raft's own backoff reaches 10 s after an outage of this length.
func TestMemberCatchesUpPromptly(t *testing.T) {
	t.Parallel()
	for outage, timeout := range map[string]time.Duration{
		"restart":                        DefaultTimeout,
		"restart after compaction":       DefaultTimeout,
		"partition":                      DefaultTimeout,
		"stalled disk, appends time out": writeTimeout * 2 / 5,
		"stalled disk, appends rejected": writeTimeout * 3 / 5,
	} {
		runBubble(t, outage, func(t *testing.T) {
			c, stalled := newStallingCluster(t, timeout)
			leader := c.leader()
			m := c.next(leader)
			must(t, m.snapshot(t.Context()))

			restart := strings.HasPrefix(outage, "restart")
			if restart {
				m.stop()
			}
			c.isolate(m, outage == "partition")
			stalled[m].Store(strings.HasPrefix(outage, "stalled disk"))
			for range 35 {
				leader.acquire("L")
				time.Sleep(time.Second)
				if outage == "restart after compaction" {
					must(t, leader.snapshot(t.Context()))
				}
			}

			c.isolate(m, false)
			stalled[m].Store(false)
			began := time.Now()
			committed := leader.raft.CommitIndex()
			caughtUp := func() bool { return m.raft.AppliedIndex() >= committed }
			if restart {
				c.options = slowDisk(20 * time.Millisecond)
				m = c.start(m.Member())
				eventually(t, "readiness", m.isReady)
				equal(t, "a ready member has caught up", caughtUp(), true)
			}
			eventually(t, "the member to catch up", caughtUp)
			if elapsed := time.Since(began); elapsed > 2*time.Second {
				t.Errorf("catching up took %v", elapsed)
			}
		})
	}
}

func TestStalledBackupBlocksNothing(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := start(t, tempDir(t), Options{})
		for i := range 1000 { // several snapshot steps
			m.acquire(fmt.Sprint("L", i))
		}
		want := canonical(m.records())
		r, w := io.Pipe()
		go func() { w.CloseWithError(m.Backup(t.Context(), w)) }()
		synctest.Wait()
		for i := range 1000 {
			m.do(&pb.RevokeRequest{Lock: fmt.Sprint("L", i), Token: 1, Force: true})
		}
		must(t, m.snapshot(t.Context()))

		in, err := gzip.NewReader(r)
		must(t, err)
		_, state, err := readSnapshot(in, 0)
		must(t, err)
		equal(t, "backup has the state at its start", canonicalState(t, state) == want, true)
	})
}

func TestStalledDisk(t *testing.T) {
	t.Parallel()
	for role, maxDelay := range map[string]time.Duration{"leader": 3500 * time.Millisecond, "follower": 0} {
		runBubble(t, role, func(t *testing.T) {
			c, stalled := newStallingCluster(t, 300*time.Millisecond)
			leader := c.leader()
			leader.acquire("L")
			req := request(acquireRequest(leader.openSession(), 1, "L"))
			victim := leader
			if role == "follower" {
				victim = c.next(leader)
			}

			stalled[victim].Store(true)
			began := time.Now()
			eventually(t, "the request to queue", func() bool {
				resp, _ := c.RoundTrip(t.Context(), req)
				return resp.GetAcquire().GetPosition() == 1
			})
			if delay := time.Since(began); delay > maxDelay {
				t.Errorf("the request took %v, want at most %v", delay, maxDelay)
			}
			equal(t, "the leader changed", c.leader() != leader, victim == leader)
			time.Sleep(time.Minute)
			stalled[victim].Store(false)
			c.converge()
		})
	}
}

func TestE5_ClockContinuesOnNewLeader(t *testing.T) {
	t.Parallel()
	for name, depose := range leaderChanges {
		runBubble(t, name, func(t *testing.T) {
			c := newCluster(t, Options{})
			time.Sleep(time.Minute)
			old := c.leader()
			old.acquire("L")
			expiry := time.Now().Add(time.Hour)
			// The fake network has no delay, so the clocks agree exactly.
			check := func(m *member) {
				equal(t, "remaining", m.lock("L").Holders[0].Lease.Remaining.AsDuration(), time.Until(expiry))
			}
			time.Sleep(5 * time.Second)
			check(old) // logs an empty proposal, which must not restart the clock
			depose(c, old)
			time.Sleep(5 * time.Second)
			check(c.leader())
		})
	}
}

func TestIdleConnectionsOnMembersPort(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, Options{})
		c.converge()
		var open atomic.Int64
		for range maxPendingHandshakes + 50 {
			conn, err := node{c.network, "stranger"}.Dial(address("a"), time.Second)
			must(t, err)
			open.Add(1)
			go func() {
				_, _ = io.Copy(io.Discard, conn)
				open.Add(-1)
			}()
		}
		time.Sleep(time.Millisecond)
		equal(t, "within the limit", open.Load() <= maxPendingHandshakes, true)
		_, err := c.members["b"].probe(c.members["a"].localAddress(), time.Second)
		must(t, err)
		time.Sleep(handshakeTimeout)
		equal(t, "open connections", open.Load(), 0)
	})
}

//go:build integration

package durable

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/durable/internal/apply"
	"github.com/leasekeeper/lkactor/actors/durable/internal/store"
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
		m := start(t, tempDir(t), Config{})
		m.acquire("L")
		m.writeValues(48 << 20)
		var size int64
		for _, path := range listFiles(t, m.dir, store.LogDir) {
			info, err := os.Stat(path)
			must(t, err)
			size += info.Size()
		}
		if size > 20<<20 {
			t.Errorf("the log has %d MiB", size>>20)
		}
	})
}

func TestWaitersKeepPositionAcrossLeaderChange(t *testing.T) {
	t.Parallel()
	for name, depose := range leaderChanges {
		runBubble(t, name, func(t *testing.T) {
			c := newCluster(t, Config{})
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

func TestMemberCatchesUpPromptly(t *testing.T) {
	t.Parallel()
	for _, outage := range []string{"restart", "restart after compaction", "partition", "stalled disk"} {
		runBubble(t, outage, func(t *testing.T) {
			c, brakes := newBrakedCluster(t, "a", "b", "c")
			leader := c.leader()
			m := c.next(leader)
			must(t, m.snapshot(t.Context()))

			restart := strings.HasPrefix(outage, "restart")
			if restart {
				m.stop()
			}
			c.isolate(m, outage == "partition")
			brakes[m].stalled.Store(outage == "stalled disk")
			for range 35 {
				leader.acquire("L")
				time.Sleep(time.Second)
				if outage == "restart after compaction" {
					must(t, leader.snapshot(t.Context()))
				}
			}

			c.isolate(m, false)
			brakes[m].stalled.Store(false)
			began := time.Now()
			committed := leader.applied()
			caughtUp := func() bool { return m.applied() >= committed }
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
		m := start(t, tempDir(t), Config{})
		for i := range 1000 { // several snapshot steps
			m.acquire(fmt.Sprint("L", i))
		}
		before := m.backUp()
		r, w := io.Pipe()
		go func() { w.CloseWithError(m.Backup(t.Context(), w)) }()
		synctest.Wait()
		for i := range 1000 {
			m.do(&pb.RevokeRequest{Lock: fmt.Sprint("L", i), Token: 1, Force: true})
		}
		must(t, m.snapshot(t.Context()))

		want, err := apply.ReadBackup(bytes.NewReader(before), 1)
		must(t, err)
		got, err := apply.ReadBackup(r, 1)
		must(t, err)
		gotState := canonical(readRecords(t, got.State.Snapshot()))
		wantState := canonical(readRecords(t, want.State.Snapshot()))
		equal(t, "backup has the state at its start", gotState == wantState, true)
	})
}

func TestStalledDisk(t *testing.T) {
	t.Parallel()
	for role, maxDelay := range map[string]time.Duration{"leader": maxFailover, "follower": 0} {
		runBubble(t, role, func(t *testing.T) {
			c, brakes := newBrakedCluster(t, "a", "b", "c")
			leader := c.leader()
			leader.acquire("L")
			req := request(acquireRequest(leader.openSession(), 1, "L"))
			victim := leader
			if role == "follower" {
				victim = c.next(leader)
			}

			brakes[victim].stalled.Store(true)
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
			brakes[victim].stalled.Store(false)
			c.converge()
		})
	}
}

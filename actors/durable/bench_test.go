package durable

import (
	"context"
	"fmt"
	"math"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/uuid"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// holdLocks opens n sessions that hold one lock each.
func (m *testMember) holdLocks(n int) {
	const concurrency = 1000
	var callers sync.WaitGroup
	for first := range concurrency {
		callers.Go(func() {
			for i := first; i < n; i += concurrency {
				session := m.retry(openRequest()).GetOpenSession().SessionId
				lock := fmt.Sprint("lock-", i)
				m.retry(acquireRequest(session, 1, lock))
			}
		})
	}
	callers.Wait()
}

// startInline starts a single server without lock actors or automatic snapshots.
func startInline(b *testing.B, dir string, o Config) *testMember {
	o.snapshotBytes = every(math.MaxInt)
	m, err := tryStart(b, dir, o, actors.Config{Inline: true})
	must(b, err)
	return m
}

// maxLatency returns the latency of the slowest request while f runs.
func (m *testMember) maxLatency(f func()) (slowest time.Duration) {
	keepAlive := &pb.KeepAliveRequest{SessionId: m.openSession()}
	var done atomic.Bool
	var caller sync.WaitGroup
	caller.Go(func() {
		for !done.Load() {
			sent := time.Now()
			m.retry(keepAlive)
			slowest = max(slowest, time.Since(sent))
		}
	})
	f()
	done.Store(true)
	caller.Wait()
	return slowest
}

func milliseconds(d time.Duration) float64 { return d.Seconds() * 1000 }

// BenchmarkSnapshot reports the slowest request with and without a snapshot in progress.
func BenchmarkSnapshot(b *testing.B) {
	for _, locks := range []int{100_000, 1_000_000} {
		b.Run(fmt.Sprint("locks=", locks), func(b *testing.B) {
			m := startInline(b, b.TempDir(), Config{})
			m.holdLocks(locks)
			var slowest time.Duration
			for b.Loop() {
				latency := m.maxLatency(func() { must(b, m.snapshot(b.Context())) })
				slowest = max(slowest, latency)
			}
			b.ReportMetric(milliseconds(slowest), "slowest-ms")
			baseline := m.maxLatency(func() { time.Sleep(b.Elapsed()) })
			b.ReportMetric(milliseconds(baseline), "slowest-ms-without")
		})
	}
}

// BenchmarkStart measures the time from Open to the first response. It also reports the slowest
// request while the snapshot of a new history file is written.
func BenchmarkStart(b *testing.B) {
	for _, locks := range []int{100, 100_000, 1_000_000} {
		b.Run(fmt.Sprint("locks=", locks), func(b *testing.B) {
			m := startInline(b, b.TempDir(), Config{})
			m.holdLocks(locks)
			must(b, m.snapshot(b.Context()))
			m.stop()
			for b.Loop() {
				m = startInline(b, m.dir, Config{})
				m.openSession()
				b.StopTimer()
				m.stop()
				b.StartTimer()
			}
			m = startInline(b, m.dir, Config{})
			slowest := m.maxLatency(func() { m.parts.history.Sync() })
			b.ReportMetric(milliseconds(slowest), "history-slowest-ms")
		})
	}
}

// BenchmarkFailover isolates a leader that serves 16 callers, and measures the time until the next
// leader's first grant. The election timeout is 300 ms.
func BenchmarkFailover(b *testing.B) {
	for _, locks := range []int{0, 100_000} {
		b.Run(fmt.Sprint("locks=", locks), func(b *testing.B) {
			c := newStoppedCluster(b, "a", "b", "c")
			c.dir = b.TempDir()
			c.startAll()
			c.leader().holdLocks(locks)
			var callers sync.WaitGroup
			b.Cleanup(callers.Wait)
			cl := c.client()
			ctx := b.Context()
			doNothing := func(context.Context, *client.Lease) error { return nil }
			for i := range 16 {
				callers.Go(func() {
					for ctx.Err() == nil {
						_ = cl.WithLock(ctx, fmt.Sprint("L", i), doNothing)
					}
				})
			}
			for b.Loop() {

				old := c.leader()
				c.isolate(old, true)
				c.leader().acquire(uuid.NewString())
				b.StopTimer()
				c.isolate(old, false)
				index := c.leader().parts.node.Progress().Applied
				eventually(b, "the old leader to catch up", func() bool {
					return old.parts.node.Progress().Applied >= index
				})
				b.StartTimer()
			}
		})
	}
}

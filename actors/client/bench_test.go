package client_test

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/server"
)

// BenchmarkCycle measures acquire and release through one Client and an in-memory server.
func BenchmarkCycle(b *testing.B) {
	for _, load := range []struct{ sessions, locks int }{{1, 1}, {64, 64}, {256, 256}, {64, 8}} {
		name := fmt.Sprintf("sessions=%d,locks=%d", load.sessions, load.locks)
		b.Run(name, func(b *testing.B) { runCycles(b, dialNewServer(b), load.sessions, load.locks) })
	}
}

// BenchmarkJob measures a whole job on its own connection: dial, open, acquire and close.
func BenchmarkJob(b *testing.B) {
	address, _ := serve(b, startEngine(b), server.Config{})
	b.ReportAllocs()
	for b.Loop() {
		c, err := client.Dial(b.Context(), client.Config{Endpoints: []string{address, address, address}})
		check(b, err)
		s := open(b, c, "job")
		_, err = s.Acquire(b.Context(), "L")
		check(b, err)
		check(b, c.Close())
	}
}

func runCycles(b *testing.B, c *client.Client, sessions, locks int) {
	var cycles atomic.Int64
	var wg sync.WaitGroup
	ctx := b.Context()
	start := make(chan struct{})
	for i := range sessions {
		s := open(b, c, "job")
		lock := fmt.Sprint("lock-", i%locks)
		wg.Go(func() {
			<-start
			for {
				cycle := cycles.Add(1)
				if cycle > int64(b.N) {
					return
				}
				l, err := s.Acquire(ctx, lock)
				if err != nil {
					b.Error(err)
					return
				}
				err = l.Release(ctx)
				if err != nil {
					b.Error(err)
					return
				}
			}
		})
	}
	b.ReportAllocs()
	b.ResetTimer()
	close(start)
	wg.Wait()
}

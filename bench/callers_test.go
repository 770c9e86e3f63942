package bench_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/bench/internal/level"
)

// BenchmarkCallers measures concurrent sessions that acquire and release random locks of an
// in-memory engine. One op is an acquire and its release.
func BenchmarkCallers(b *testing.B) { inMemory(b, 10_000, 1) }

func TestCallers(t *testing.T) { once(t, func(b *testing.B) { inMemory(b, 10) }) }

var (
	callerCounts = []int{1, 8, 64, 256}
	liveLevels   = []struct {
		name   string
		inline bool
	}{{"inline", true}, {"actors", false}}
)

func inMemory(b *testing.B, lockCounts ...int) {
	for _, locks := range lockCounts {
		for _, callers := range callerCounts {
			for _, l := range liveLevels {
				b.Run(fmt.Sprintf("locks=%d/callers=%d/how=%s", locks, callers, l.name), func(b *testing.B) {
					cycles(b, actors.Config{Inline: l.inline}, callers, locks)
				})
			}
		}
	}
}

// cycles times b.N acquire and release cycles on a new engine, after one cycle on each lock.
func cycles(b *testing.B, config actors.Config, callers, locks int) {
	_, c, stop := startEngine(b, config)
	defer stop()
	sessions := openSessions(b, c, callers)
	names := make([]string, locks)
	for i := range names {
		names[i] = fmt.Sprint("lock-", i)
	}
	ctx := b.Context()
	cycle := func(caller, lock int) error {
		l, err := sessions[caller].Acquire(ctx, names[lock])
		if err != nil {
			return err
		}
		return l.Release(ctx)
	}
	parallel(b, callers, locks, cycle)
	b.ReportAllocs()
	b.ResetTimer()
	parallel(b, callers, b.N, func(caller, _ int) error { return cycle(caller, rand.IntN(locks)) })
	b.StopTimer()
}

// parallel calls f for each i below n, using one goroutine per caller.
func parallel(b *testing.B, callers, n int, f func(caller, i int) error) {
	var next atomic.Int64
	var wg sync.WaitGroup
	for caller := range callers {
		wg.Go(func() {
			for i := next.Add(1); i <= int64(n); i = next.Add(1) {
				if err := f(caller, int(i-1)); err != nil {
					b.Error(err)
					return
				}
			}
		})
	}
	wg.Wait()
}

func startEngine(tb testing.TB, config actors.Config) (engine *actors.Engine, c *client.Client, stop func()) {
	system := level.NewSystem()
	engine, err := actors.Start(system, config)
	if err != nil {
		tb.Fatal(err)
	}
	c = engine.Client()
	return engine, c, func() {
		if err := errors.Join(c.Close(), engine.Stop(context.Background())); err != nil {
			tb.Error(err)
		}
		system.Shutdown()
	}
}

// openSessions opens n sessions with a long TTL, so that keepalives are rare.
func openSessions(tb testing.TB, c *client.Client, n int) []*client.Session {
	sessions := make([]*client.Session, n)
	for i := range sessions {
		s, err := c.NewSession(tb.Context(), "bench", client.SessionTTL(time.Hour))
		if err != nil {
			tb.Fatal(err)
		}
		sessions[i] = s
	}
	return sessions
}

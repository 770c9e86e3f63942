package runs

import (
	"context"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestWaitersShareOneTimer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const waiters = 1000
		l := NewLimiter(1)
		var lockWaits, stalls atomic.Int64
		_ = l.AcquireUnlessStalled(t.Context(), &lockWaits)
		var all sync.WaitGroup
		for range waiters {
			all.Go(func() {
				if l.AcquireUnlessStalled(context.Background(), &lockWaits) == errStalled {
					stalls.Add(1)
				}
			})
		}
		synctest.Wait()
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		synctest.Sleep(100 * StallInterval)
		runtime.ReadMemStats(&after)
		// Each tick allocates its timer.
		if allocations := after.Mallocs - before.Mallocs; allocations > 10*waiters || stalls.Load() > 0 {
			t.Errorf("100 ticks have made %d allocations and %d stalls", allocations, stalls.Load())
		}
		lockWaits.Add(1)
		start := time.Now()
		all.Wait()
		if stalls.Load() != waiters || time.Since(start) > StallInterval {
			t.Errorf("%d waiters have noticed the stall, after %v", stalls.Load(), time.Since(start))
		}
	})
}

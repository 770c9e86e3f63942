package bench_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/bench/internal/rounds"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// BenchmarkStorm lets 10,000 leases expire within one second, each with one waiter. It reports the
// delay from an expiry until the waiter's Acquire returns.
func BenchmarkStorm(b *testing.B) {
	for _, l := range liveLevels {
		b.Run("how="+l.name, func(b *testing.B) {
			var delays []int64
			for range b.N {
				delays = append(delays, storm(b, l.inline, 10_000)...)
			}
			slices.Sort(delays)
			b.ReportMetric(rounds.Quantile(delays, 0.50), "p50-ns")
			b.ReportMetric(rounds.Quantile(delays, 0.99), "p99-ns")
			b.ReportMetric(0, "ns/op") // suppress the default metric
		})
	}
}

func TestStorm(t *testing.T) {
	for _, l := range liveLevels {
		synctest.Test(t, func(t *testing.T) {
			if d := slices.Min(storm(t, l.inline, 100)); d < 0 {
				t.Errorf("%s: a lock was granted %v before its lease expired", l.name, time.Duration(-d))
			}
		})
	}
}

// storm returns the delay of each grant in nanoseconds. The delays are upper bounds, because they
// include the time that the holder's request took to reach the engine.
func storm(tb testing.TB, inline bool, locks int) []int64 {
	const setupLimit = 5 * time.Second
	engine, c, stop := startEngine(tb, actors.Config{Inline: inline})
	defer stop()
	holders, waiters := openSessions(tb, c, locks), openSessions(tb, c, locks)
	delays := make([]int64, locks)
	var wg sync.WaitGroup
	start := time.Now().Add(setupLimit)
	for i := range locks {
		if time.Now().After(start) {
			tb.Errorf("setup took more than %v", setupLimit)
			break
		}
		lock, expiry := fmt.Sprint("lock-", i), start.Add(rand.N(time.Second))
		// Bypass the client, which would release the lease just before it expires.
		req := &pb.AcquireRequest{SessionId: holders[i].ID(), Seq: 1, Lock: lock, Ttl: durationpb.New(time.Until(expiry))}
		resp, err := engine.RoundTrip(tb.Context(), &pb.Request{Op: &pb.Request_Acquire{Acquire: req}})
		if resp.GetAcquire().GetLease() == nil {
			tb.Errorf("acquire %s: response %v, error %v", lock, resp, err)
			break
		}
		wg.Go(func() {
			if _, err := waiters[i].Acquire(tb.Context(), lock); err != nil {
				tb.Error(err)
			}
			delays[i] = int64(time.Since(expiry))
		})
	}
	wg.Wait()
	return delays
}

package bench_test

import (
	"runtime"
	"testing"
	"time"

	"github.com/leasekeeper/lkactor/bench/internal/level"
	"github.com/leasekeeper/lkactor/bench/workloads"
	"github.com/leasekeeper/lkactor/lockactor/lease"
)

// BenchmarkMemory measures the bytes that a service keeps of each lock or client, stacks
// of goroutines included and its name not: Memory/<kind>/how=<level>.
func BenchmarkMemory(b *testing.B) { memory(b, 250_000, 5*time.Second) }

func TestMemory(t *testing.T) { once(t, func(b *testing.B) { memory(b, 1_000, 0) }) }

// memory has count names of each kind. An engine gets so long a rest before it is looked
// at: it takes a while to notice that something is idle.
func memory(b *testing.B, count int, rest time.Duration) {
	const others, chunk = 1_000, 1 << 14
	for _, kind := range []struct {
		name, unit string
		make       func(first, end, others int) []lease.Operation
		nameBytes  int
	}{
		{"idle-locks", "B/lock", workloads.IdleLocks, workloads.LockNameBytes},
		{"idle-clients", "B/client", workloads.IdleClients, workloads.ClientNameBytes},
		{"held-locks", "B/lock", workloads.HeldLocks, workloads.LockNameBytes},
	} {
		for _, l := range level.All() {
			b.Run(kind.name+"/how="+l.Name, func(b *testing.B) {
				each := 0.0
				for range b.N {
					s := l.Open()
					before := inUse()
					for first := 0; first < count; first += chunk {
						ops := kind.make(first, min(first+chunk, count), others)
						s.Run(ops, make([]lease.Result, len(ops)))
					}
					if l.Name == level.Actors.Name {
						time.Sleep(rest)
					}
					each = (inUse()-before)/float64(count) - float64(kind.nameBytes)
					s.Close()
				}
				b.ReportMetric(each, kind.unit)
				b.ReportMetric(0, "ns/op") // not shown: it means nothing
			})
		}
	}
}

// inUse is how many bytes are in use when all garbage is gone.
func inUse() float64 {
	runtime.GC()
	runtime.GC() // what finalizers and pools have held until the first
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return float64(m.HeapAlloc + m.StackInuse)
}

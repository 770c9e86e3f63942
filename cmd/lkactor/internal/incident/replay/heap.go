package replay

import (
	"math"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync"
)

// A replay on actors keeps most of those that it spawns, so frequent collections would scan their
// stacks and free little.
const (
	gcPercent = 400
	// The first collection waits for a minimum heap that grows with the locks in use. Each lock keeps
	// about 5 KB, so gcPercent alone would let the heap grow further than that.
	minHeap        = 32 << 20
	minHeapPerLock = 12 << 10
)

// collectRarely sets the garbage collector's pace for the rest of the process, unless the user has.
// The replay must call adjust after each batch.
func collectRarely() (adjust func()) {
	if os.Getenv("GOGC") != "" {
		return func() {}
	}
	if os.Getenv("GOMEMLIMIT") != "" {
		debug.SetGCPercent(gcPercent)
		return func() {}
	}

	// Go has no setting for a minimum heap, so a limit starts the first collection, which lifts it.
	var mu sync.Mutex
	var limit int64
	raise := func(to int64) {
		mu.Lock()
		defer mu.Unlock()
		if to > limit {
			limit = to
			debug.SetMemoryLimit(limit)
		}
	}
	lift := sync.OnceFunc(func() {
		debug.SetGCPercent(gcPercent)
		raise(math.MaxInt64)
	})
	debug.SetGCPercent(-1)
	raise(minHeap)
	before := collections()
	// This covers a long batch. A tiny object without pointers could share its memory with a live one.
	runtime.AddCleanup(new(*byte), func(struct{}) { lift() }, struct{}{})
	return func() {
		if collections() > before { // on one core, the cleanup can be late
			lift()
		}
		raise(minHeap + minHeapPerLock*int64(runtime.NumGoroutine()))
	}
}

func collections() uint64 {
	sample := []metrics.Sample{{Name: "/gc/cycles/total:gc-cycles"}}
	metrics.Read(sample)
	return sample[0].Value.Uint64()
}

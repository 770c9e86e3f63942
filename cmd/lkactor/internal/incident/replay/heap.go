package replay

import (
	"math"
	"os"
	"runtime"
	"runtime/debug"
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
	debug.SetGCPercent(-1)
	raise(minHeap)
	// A tiny object without pointers could share its memory with one that stays alive.
	runtime.AddCleanup(new(*byte), func(struct{}) {
		debug.SetGCPercent(gcPercent)
		raise(math.MaxInt64)
	}, struct{}{})
	return func() { raise(minHeap + minHeapPerLock*int64(runtime.NumGoroutine())) }
}

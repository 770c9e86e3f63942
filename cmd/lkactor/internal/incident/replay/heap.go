package replay

import (
	"math"
	"os"
	"runtime"
	"runtime/debug"
)

// A replay on actors keeps most of those that it spawns, so frequent collections would scan their
// stacks and free little.
const (
	gcPercent = 400
	// A log that has manyLocks in use at the first collection gets no further one below minHeap. Other
	// logs are faster if they reuse their memory.
	manyLocks = 1000
	minHeap   = 256 << 20
)

// collectRarely sets the garbage collector's pace for a replay on actors, unless the user has.
func collectRarely() {
	if os.Getenv("GOGC") != "" {
		return
	}
	debug.SetGCPercent(gcPercent)
	if os.Getenv("GOMEMLIMIT") != "" || isAddressSpaceLimited() {
		return
	}
	afterCollection(func() {
		if runtime.NumGoroutine() < manyLocks {
			return
		}
		// Go has no setting for a minimum heap, so a limit starts the next collection, which lifts it.
		debug.SetGCPercent(-1)
		debug.SetMemoryLimit(minHeap)
		afterCollection(func() {
			debug.SetGCPercent(gcPercent)
			debug.SetMemoryLimit(math.MaxInt64)
		})
	})
}

func afterCollection(fn func()) { runtime.AddCleanup(new(*byte), func(fn func()) { fn() }, fn) }

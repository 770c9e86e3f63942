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
	// Once a log has manyLocks in use, the next collection waits for minHeap. Other logs are faster if
	// they reuse their memory.
	manyLocks = 2000
	minHeap   = 256 << 20
)

// collectRarely sets the garbage collector's pace for a replay on actors, unless the user has. The
// replay must call adjust now and then, from one goroutine.
func collectRarely() (adjust func()) {
	isSettled := os.Getenv("GOGC") != "" || os.Getenv("GOMEMLIMIT") != "" || isAddressSpaceLimited()
	if os.Getenv("GOGC") == "" {
		debug.SetGCPercent(gcPercent)
	}
	return func() {
		if isSettled || runtime.NumGoroutine() < manyLocks {
			return
		}
		isSettled = true
		// Go has no setting for a minimum heap, so a limit starts the next collection, which lifts it.
		debug.SetGCPercent(-1)
		debug.SetMemoryLimit(minHeap)
		runtime.AddCleanup(new(*byte), func(struct{}) {
			debug.SetGCPercent(gcPercent)
			debug.SetMemoryLimit(math.MaxInt64)
		}, struct{}{})
	}
}

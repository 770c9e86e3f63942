package bench_test

import (
	"fmt"
	"runtime"
	"runtime/debug"
	"slices"
	"sync"
	"testing"

	"github.com/leasekeeper/lkactor/actors/testutil/systemtest"
	"github.com/leasekeeper/lkactor/sequencer"
	"github.com/leasekeeper/lkactor/sequencer/machine"
	"github.com/leasekeeper/lkactor/sequencer/plain"
)

// A lockCost is what a replay has allocated for each lock.
type lockCost struct {
	heap, stack float64 // in bytes
	allocs      float64
}

// measureNewLocks makes one client acquire n locks and then renew them. If contended is set, each
// lock gets a waiter of its own in between.
func measureNewLocks(tb testing.TB, n int, contended bool) lockCost {
	var acquires, waits, renews []plain.Operation
	for i := range n {
		lock := fmt.Sprint("L", i)
		acquires = append(acquires, plain.Operation{Kind: plain.Acquire, Client: "holder", Lock: lock, TTL: 900})
		if contended {
			waits = append(waits, plain.Operation{Kind: plain.Acquire, Client: fmt.Sprint("w", i), Lock: lock, TTL: 60})
		}
		renews = append(renews, plain.Operation{Kind: plain.Renew, At: 1, Client: "holder", Lock: lock, TTL: 900})
	}
	operations := slices.Concat(acquires, waits, renews)
	results := make([]plain.Result, len(operations))

	s, err := sequencer.Spawn(systemtest.New(tb), sequencer.Config{Replay: machine.NewPlain()})
	if err != nil {
		tb.Fatal(err)
	}
	defer func() {
		s.Stop()
		<-s.Done()
	}()

	// A collection shrinks stacks, and would hide that they have grown.
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	resetStacks()
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	if err := s.ReplayOperations(operations, results); err != nil {
		tb.Fatal(err)
	}
	runtime.ReadMemStats(&after)

	for i, result := range results {
		if result.Outcome == plain.Failed {
			tb.Fatalf("%+v: %v", operations[i], result.Code)
		}
	}
	perLock := func(before, after uint64) float64 { return (float64(after) - float64(before)) / float64(n) }
	return lockCost{
		heap:   perLock(before.TotalAlloc, after.TotalAlloc),
		stack:  perLock(before.StackInuse, after.StackInuse),
		allocs: perLock(before.Mallocs, after.Mallocs),
	}
}

// resetStacks frees the stacks of earlier goroutines, and makes new goroutines start with the
// smallest stack. Go derives that size from the average use at the last collection, so most
// goroutines must then be idle, as they are in a replay with many locks.
func resetStacks() {
	collected := make(chan struct{})
	var idle sync.WaitGroup
	for range 500 {
		idle.Go(func() { <-collected })
	}
	runtime.GC()
	close(collected)
	idle.Wait()
}

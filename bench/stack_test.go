// Stack frames are larger with the race detector, and differ between architectures.

//go:build amd64 && !race

package bench_test

import "testing"

func TestLocksKeepTheirFirstStack(t *testing.T) {
	if testing.CoverMode() != "" {
		t.Skip("coverage counters change the stack frames")
	}
	for _, contended := range []bool{false, true} {
		// A stack starts at 2 KB and doubles. A few always grow, inside the memory allocator.
		if got := measureNewLocks(t, 5000, contended).stack; got > 3<<10 {
			t.Errorf("contended=%t: got %.0f bytes of stack per lock, want about 2048; see lockactor.Lock.Handle", contended, got)
		}
	}
}

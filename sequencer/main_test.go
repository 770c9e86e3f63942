package sequencer

import (
	"runtime/debug"
	"testing"
)

// largeSize is the size of the state in tests that count work. The integration tag raises it.
var largeSize = 2000

func TestMain(m *testing.M) {
	debug.SetGCPercent(400) // the tests allocate heavily but retain little
	m.Run()
}

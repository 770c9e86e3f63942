package sequencer

import (
	"runtime/debug"
	"testing"
)

func TestMain(m *testing.M) {
	debug.SetGCPercent(400) // the tests allocate heavily but retain little
	m.Run()
}

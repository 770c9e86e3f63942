//go:build unix

package run

import "testing"

func TestEndedParentIsKnownBeforeAJobCanStart(t *testing.T) {
	defer func(was bool) { orphanedAtStart = was }(orphanedAtStart)
	orphanedAtStart = true
	select {
	case <-parentExit():
	default:
		t.Error("the channel is still open")
	}
}

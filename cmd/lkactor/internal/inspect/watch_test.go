package inspect

import (
	"strings"
	"testing"

	"github.com/leasekeeper/lkactor/sequencer/pb"
)

func TestWatchExplainsAYield(t *testing.T) {
	got := formatEvent(&pb.Event{Type: pb.EventType_EVENT_TYPE_LEASE_ENDED, Cause: pb.Cause_CAUSE_YIELDED})
	if want := "cause=yielded (unused, its job is waiting for another lock)"; !strings.HasSuffix(got, want) {
		t.Errorf("got %q, want it to end with %q", got, want)
	}
}

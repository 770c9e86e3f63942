package trace

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/leasekeeper/lkactor/sequencer/access"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

func TestDeadlockAfterAHiddenResize(t *testing.T) {
	var got *Event
	h := newHistoryTracer(time.UTC, "", func(e *Event) { got = e })
	h.add(&pb.Event{
		Type:     pb.EventType_EVENT_TYPE_DEADLOCK,
		Time:     timestamppb.New(time.Unix(1000, 0)),
		Lock:     "T",
		Session:  &pb.SessionInfo{Id: "id", Name: "job", Age: 1},
		ClosedBy: &pb.Event{Type: pb.EventType_EVENT_TYPE_SIZE_SET, Lock: access.Redacted},
	})
	if want := "an admin resized the pool, which closed a cycle"; !strings.Contains(got.Text, want) {
		t.Errorf("got %q, want %q", got.Text, want)
	}
	if !got.Involves("T", "job") {
		t.Error("the deadlock does not involve the lock that its victim awaited")
	}
}

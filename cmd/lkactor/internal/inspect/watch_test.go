package inspect

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/leasekeeper/lkactor/sequencer/machine/machinetest"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

func TestWatchRecognizesMoves(t *testing.T) {
	f := machinetest.NewFleet(t)
	f.Acquire("a", "A")
	f.Request(&pb.AcquireRequest{SessionId: "job", Locks: []*pb.Claim{{Lock: "A"}, {Lock: "B"}}})
	f.Acquire("next", "A")
	f.Acquire("b", "B")

	var detector moveDetector
	var shown []*pb.Event
	for _, id := range []string{"a", "next", "b"} {
		req := &pb.Request{Op: &pb.Request_CloseSession{CloseSession: &pb.CloseSessionRequest{SessionId: id}}}
		_, events := machinetest.Apply(f.Machine, &pb.Command{Kind: &pb.Command_Request{Request: req}})
		for _, e := range events {
			if !detector.isMove(e) && e.Session.Id == "job" {
				shown = append(shown, e)
			}
		}
	}
	withoutTime := func(e *pb.Event) string { return strings.Join(strings.Fields(formatEvent(e))[1:], " ") }
	machinetest.WantLines(t, shown, withoutTime,
		"granted lock=A session=job token=3 locks=2 partial=true", "granted lock=B session=job token=2 locks=2")
}

// The set has moved to a lock that is not watched, so the detector never sees it join that queue.
func TestLaterRequestIsNotPartOfAMove(t *testing.T) {
	job := &pb.SessionInfo{Id: "job"}
	at := func(second int64) *timestamppb.Timestamp { return timestamppb.New(time.Unix(second, 0)) }
	var detector moveDetector
	detector.isMove(&pb.Event{Type: pb.EventType_EVENT_TYPE_WITHDRAWN, Cause: pb.Cause_CAUSE_MOVED, Session: job, Time: at(1)})
	if detector.isMove(&pb.Event{Type: pb.EventType_EVENT_TYPE_QUEUED, Session: job, Time: at(2)}) {
		t.Error("a request that was queued a second later counts as a move")
	}
}

package trace

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/leasekeeper/lkactor/sequencer/pb"
)

func TestLossIgnoresWhatDidNotFollowIt(t *testing.T) {
	var loss *Loss
	h := newHistoryTracer(time.UTC, "", func(e *Event) {
		if e.Loss != nil {
			loss = e.Loss
		}
	})
	job := &pb.SessionInfo{Id: "a", Name: "job", Age: 1}
	other := &pb.SessionInfo{Id: "b", Name: "other", Age: 2}
	denied := &pb.Error{Reason: pb.Reason_REASON_PERMISSION_DENIED}
	for _, e := range []*pb.Event{
		{Type: pb.EventType_EVENT_TYPE_LEASE_ENDED, Cause: pb.Cause_CAUSE_EXPIRED, Session: job, Token: 2},
		{Type: pb.EventType_EVENT_TYPE_GRANTED, Repeated: true, Session: other, Token: 1},
		{Type: pb.EventType_EVENT_TYPE_REJECTED, Request: "release", Session: other, Token: 2},
		{Type: pb.EventType_EVENT_TYPE_REJECTED, Request: "acquire", Session: &pb.SessionInfo{Id: "a"}, Error: denied},
	} {
		e.Command = 1
		e.Lock = "L"
		e.Time = timestamppb.Now()
		e.Since = e.Time
		h.add(e)
	}
	if got := loss.String(); !strings.HasSuffix(got, "next holder:    none\n  late requests:  none") {
		t.Errorf("got\n%s", got)
	}
}

func TestDeadlockThatTheUserMayNotSeeIsStillAProblem(t *testing.T) {
	var summary Summary
	h := newHistoryTracer(time.UTC, "", summary.Add)
	for _, lock := range []string{"L", "M"} {
		h.add(&pb.Event{
			Type:    pb.EventType_EVENT_TYPE_REVOKED,
			Cause:   pb.Cause_CAUSE_DEADLOCK_VICTIM,
			Command: 1,
			Time:    timestamppb.Now(),
			Lock:    lock,
			Session: &pb.SessionInfo{Id: "a", Name: "job", Age: 1},
		})
	}
	if got := summary.String(); !summary.HasProblems() || !strings.Contains(got, " 1 deadlock\n") {
		t.Errorf("got\n%s", got)
	}
}

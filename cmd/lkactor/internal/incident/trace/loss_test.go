package trace

import (
	"cmp"
	"fmt"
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
	if got := loss.Describe(""); !strings.Contains(got, "next holder:    none found\n  late requests:  none found") {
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
	if got := summary.String(); !strings.Contains(got, "First deadlock") || !strings.Contains(got, " 1 deadlock\n") {
		t.Errorf("got\n%s", got)
	}
}

func TestLossSaysWhereItsSearchEnded(t *testing.T) {
	expiry := func(n int) *pb.Event {
		name := fmt.Sprint(n)
		return &pb.Event{
			Type: pb.EventType_EVENT_TYPE_LEASE_ENDED, Cause: pb.Cause_CAUSE_SESSION_EXPIRED,
			Lock: name, Token: 1, Session: &pb.SessionInfo{Id: name},
		}
	}
	var expiries []*pb.Event
	for i := range maxLostSessions {
		expiries = append(expiries, expiry(i+1))
	}
	for want, later := range map[string][]*pb.Event{
		"the end":       {{Type: pb.EventType_EVENT_TYPE_GRANTED, Lock: "0", Token: MaxOwners}},
		"1000 grants":   {{Type: pb.EventType_EVENT_TYPE_GRANTED, Lock: "0", Token: MaxOwners + 1}},
		"a gap begins":  {{Type: pb.EventType_EVENT_TYPE_GAP}},
		"more sessions": expiries,
	} {
		var first *Loss
		h := newHistoryTracer(time.UTC, "", func(e *Event) { first = cmp.Or(first, e.Loss) })
		h.add(expiry(0))
		for _, e := range later {
			h.add(e)
		}
		if got := first.Describe("the end"); !strings.Contains(got, want) {
			t.Errorf("want %q, got\n%s", want, got)
		}
	}
}

package feed

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/access"
	"github.com/leasekeeper/lkactor/sequencer/internal/wire"
	"github.com/leasekeeper/lkactor/sequencer/machine"
	"github.com/leasekeeper/lkactor/sequencer/machine/machinetest"
	"github.com/leasekeeper/lkactor/sequencer/pb"
	"github.com/leasekeeper/lkactor/sequencer/request"
)

// A fleet is a machine whose events go to a feed.
type fleet struct {
	*machinetest.Fleet
	feed    *Feed
	onEvent func(*lease.Event) // may be nil
}

func newFleet(t *testing.T) *fleet {
	f := &fleet{Fleet: machinetest.NewFleet(t), feed: New(0)}
	f.Observe(machine.Observer{Event: func(e *lease.Event) {
		f.feed.Add(e, f.Epoch())
		if f.onEvent != nil {
			f.onEvent(e)
		}
	}})
	return f
}

func (f *fleet) problems(req *pb.ListProblemsRequest) []*pb.Event {
	resp, _ := f.feed.ListProblems(req, f.Now(), access.Local())
	list := resp.GetListProblems()
	return slices.Concat(list.Deadlocks, list.Expiries, list.RejectedWrites)
}

func (f *fleet) timeline(lock string) []*pb.Interval { return f.feed.Timeline(lock, f.Now()) }

// overwriteEvents replaces the whole event log with the events of locks that are used once.
func (f *fleet) overwriteEvents() {
	revision := f.feed.Revision()
	for i := 0; f.feed.log.compacted() < revision; i++ {
		f.Acquire("busy", fmt.Sprint("busy", i))
		f.Close("busy")
	}
}

func describeProblem(e *pb.Event) string {
	return fmt.Sprintf("%s %s %s", strings.TrimPrefix(e.Type.String(), "EVENT_TYPE_"), e.Lock, e.Session.GetName())
}

func TestA6_ProblemsOutliveOtherEvents(t *testing.T) {
	f := newFleet(t)
	f.Acquire("a", "L")
	f.Acquire("b", "L2", "L")
	f.Acquire("a", "L2")
	f.Close("b")
	f.Sleep(time.Minute)
	f.Write("L2", 2)
	for range 2 * maxProblems {
		f.Write("L2", 1)
	}
	f.overwriteEvents()

	latest := f.problems(&pb.ListProblemsRequest{PageSize: 2})
	machinetest.WantLines(t, latest, describeProblem,
		"DEADLOCK L b", "LEASE_ENDED L2 a", "LEASE_ENDED L a", "WRITE_REJECTED L2 ", "WRITE_REJECTED L2 ")
	machinetest.WantLines(t, f.problems(&pb.ListProblemsRequest{Lock: "L"}), describeProblem,
		"DEADLOCK L b", "LEASE_ENDED L a")
	machinetest.WantLines(t, f.problems(&pb.ListProblemsRequest{SessionId: "b"}), describeProblem, "DEADLOCK L b")
	machinetest.WantLines(t, f.problems(&pb.ListProblemsRequest{MaxRevision: latest[0].Revision}), describeProblem,
		"DEADLOCK L b")
	if n := f.feed.problems.rejectedWrites.len; n != maxProblems {
		t.Errorf("%d rejected writes are retained, want %d", n, maxProblems)
	}
}

func TestA6_RevocationsNameTheirUser(t *testing.T) {
	f := newFleet(t)
	f.Queue("L", 1)
	revoke := func(user string, force bool) {
		req := &pb.Request{Op: &pb.Request_Revoke{Revoke: &pb.RevokeRequest{Lock: "L", Token: 1, Force: force}}}
		f.Apply(&pb.Command{User: user, Kind: &pb.Command_Request{Request: req}})
	}
	waiter := &pb.RevokeSessionRequest{SessionId: "L-waiter0"}
	f.Apply(&pb.Command{User: "ines", Kind: &pb.Command_Request{
		Request: &pb.Request{Op: &pb.Request_RevokeSession{RevokeSession: waiter}},
	}})
	revoke("maria", false)
	revoke("omar", true)
	resp, _ := f.feed.ListProblems(nil, f.Now(), access.Local())
	describe := func(e *pb.Event) string { return describeProblem(e) + " by " + e.User }
	machinetest.WantLines(t, resp.GetListProblems().Revocations, describe,
		"LEASE_ENDED L L by omar", "REVOKED L L by maria", "WITHDRAWN L L-waiter0 by ines")
}

func TestA6_TimelineOutlivesOtherEvents(t *testing.T) {
	f := newFleet(t)
	f.Queue("L", 2)
	f.Sleep(time.Second)
	f.Close("L-waiter1")
	f.Sleep(time.Second)
	f.Close("L")
	f.Send(&pb.Request{Op: &pb.Request_Revoke{Revoke: &pb.RevokeRequest{Lock: "L", Token: 2}}})
	f.Sleep(time.Minute)
	f.overwriteEvents()
	describe := func(x *pb.Interval) string {
		duration := x.Duration.AsDuration()
		return fmt.Sprint(x.Session.Name, " ", x.Token, duration, x.EndedAgo.AsDuration(), x.Cause, x.Revoked)
	}
	machinetest.WantLines(t, f.timeline("L"), describe,
		"L-waiter1 0 1s 1m1s CAUSE_SESSION_CLOSED false",
		"L 1 2s 1m0s CAUSE_SESSION_CLOSED false",
		"L-waiter0 0 2s 1m0s CAUSE_UNSPECIFIED false",
		"L-waiter0 2 13s 47s CAUSE_EXPIRED true")
}

func TestA6_TimelinesAndProblemsAreBounded(t *testing.T) {
	f := newFleet(t)
	expire := func(n int) {
		for range n {
			f.Acquire("job", "L")
			f.Sleep(time.Minute)
		}
	}
	expire(100)
	if got := f.timeline("L"); len(got) != maxTimelineIntervals || got[len(got)-1].Token != 100 {
		t.Errorf("got %d intervals, want the last %d", len(got), maxTimelineIntervals)
	}

	f.Metadata = map[string]string{"k": strings.Repeat("v", request.MaxMetadataBytes-1)}
	expire(maxProblemBytes / request.MaxMetadataBytes)
	intervals := len(f.timeline("L"))
	expiries := f.feed.problems.expiries
	if intervals != 1 || expiries.bytes > maxProblemBytes || expiries.bytes < maxProblemBytes/2 {
		t.Errorf("large sessions left %d intervals and %d bytes of expiries", intervals, expiries.bytes)
	}
	resp, _ := f.feed.ListProblems(nil, f.Now(), access.Local())
	if size := proto.Size(resp); size > wire.MaxPageBytes/2 {
		t.Errorf("one of three lists has %d bytes", size)
	}
}

func TestA6_TimelinesAreBoundedTogether(t *testing.T) {
	const locks = 2 * maxAllTimelinesBytes / intervalBytes
	f := newFleet(t)
	for i := range locks {
		f.Acquire("job", fmt.Sprint(i), "busy")
		f.Close("job")
	}
	kept := 0
	for _, timeline := range f.feed.timelines.byLock {
		kept += timeline.len
	}
	if kept > locks/2 || f.timeline("0") != nil || len(f.timeline("busy")) != maxTimelineIntervals {
		t.Errorf("kept %d intervals, of which %d for the first lock and %d for the busy one",
			kept, len(f.timeline("0")), len(f.timeline("busy")))
	}
}

func TestA6_SamplesCoverCompletePeriods(t *testing.T) {
	describe := func(s *pb.GetStatsResponse_Sample) string {
		return fmt.Sprint(s.Grants, s.MeanWait.AsDuration(), s.MaxWait.AsDuration())
	}
	f := newFleet(t)
	for range 2 { // the second round reuses the same ring entries
		f.Queue("L", 1)
		f.Sleep(SamplePeriod + time.Second)
		f.Close("L")
		f.Acquire("other", "A", "B")
		machinetest.WantLines(t, f.feed.Samples(f.Now())[numSamples-2:], describe, "0 0s 0s", "1 0s 0s")
		f.Sleep(SamplePeriod - time.Second)
		machinetest.WantLines(t, f.feed.Samples(f.Now())[numSamples-2:], describe, "1 0s 0s", "3 2s 6s")
		f.Sleep((numSamples - 1) * SamplePeriod)
	}
	f.Sleep(2 * SamplePeriod)
	machinetest.WantLines(t, f.feed.Samples(f.Now()), describe, slices.Repeat([]string{"0 0s 0s"}, numSamples)...)
}

func TestA6_TimelineCountsValuesAndSuccessors(t *testing.T) {
	f := New(0)
	client := &lease.ClientInfo{Name: "old"}
	successor := &lease.ClientInfo{Name: strings.Repeat("n", 1000)}
	f.Add(&lease.Event{
		Type:  lease.EventWithdrawn,
		Cause: lease.CauseReplaced,
		Lock:  "L", Client: client, Latest: 6, Once: "monday",
		Detail: &lease.EventDetail{Successor: &lease.Successor{Latest: 7, Client: successor}},
	}, nil)
	if got := f.Timeline("L", 0)[0]; got.Latest != 6 || got.Once != "monday" || got.Successor.GetLatest() != 7 {
		t.Errorf("got %v, want the version, the value and the successor", got)
	}
	want := intervalBytes + wire.SessionSize(client) + wire.SessionSize(successor) + len("monday")
	if f.timelines.bytes != want {
		t.Errorf("the timelines count %d bytes, want %d", f.timelines.bytes, want)
	}
	if want := len("L") + len("monday"); f.log.bytes != want {
		t.Errorf("the log counts %d bytes, want %d", f.log.bytes, want)
	}
}

func TestN15_SetHasOneWait(t *testing.T) {
	f := newFleet(t)
	f.Acquire("a", "A")
	f.Request(&pb.AcquireRequest{SessionId: "job", Locks: []*pb.Claim{{Lock: "A"}, {Lock: "B"}, {Lock: "C"}}})
	f.Acquire("b", "B")
	f.Sleep(SamplePeriod)
	f.Close("a")
	f.Sleep(time.Second)
	f.Close("b")
	f.Acquire("other", "D")
	f.Sleep(SamplePeriod - time.Second)

	describe := func(x *pb.Interval) string { return fmt.Sprint(x.Session.Name, " ", x.Token, x.Duration.AsDuration()) }
	machinetest.WantLines(t, f.timeline("A"), describe, "a 1 5s")
	machinetest.WantLines(t, f.timeline("B"), describe, "b 1 6s", "job 0 1s")
	s := f.feed.Samples(f.Now())[numSamples-1]
	if s.Grants != 4 || s.MeanWait.AsDuration() != 3*time.Second || s.MaxWait.AsDuration() != 6*time.Second {
		t.Errorf("got %v, want 4 grants, and waits of 6 s and 0 s", s)
	}
	if problems := f.problems(nil); len(problems) > 0 || len(f.feed.timelines.joined) > 0 {
		t.Errorf("got the problems %v and the waits %v, want none", problems, f.feed.timelines.joined)
	}
}

func TestN16_DeadlockNamesItsResize(t *testing.T) {
	f := newFleet(t)
	f.AcquireSlot("running", "pool", 2)
	f.Acquire("older", "team/T")
	f.AcquireSlot("victim", "pool", 2)
	f.AcquireSlot("older", "pool", 2)
	f.Acquire("victim", "team/T")
	resize := &pb.Request{Op: &pb.Request_Resize{Resize: &pb.ResizeRequest{Lock: "pool", Size: new(uint32(1))}}}
	f.Apply(&pb.Command{User: "ops", Kind: &pb.Command_Request{Request: resize}})

	team := &access.User{Name: "team", Roles: map[string]access.Role{"team/": access.RoleViewer}}
	for user, want := range map[*access.User]*pb.Event{
		access.Local(): {Type: pb.EventType_EVENT_TYPE_SIZE_SET, Lock: "pool", Size: new(uint32(1)), User: "ops"},
		team:           {Type: pb.EventType_EVENT_TYPE_SIZE_SET, Lock: access.Redacted},
	} {
		resp, _ := f.feed.ListProblems(new(pb.ListProblemsRequest), f.Now(), user)
		deadlocks := resp.GetListProblems().Deadlocks
		if len(deadlocks) != 1 || !proto.Equal(deadlocks[0].ClosedBy, want) {
			t.Errorf("user %q got %v, want a deadlock that was closed by %v", user.Name, deadlocks, want)
		}
	}
}

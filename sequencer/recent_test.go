package sequencer

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/leasekeeper/lkactor/sequencer/pb"
	"github.com/leasekeeper/lkactor/sequencer/request"
)

func (f *fleet) write(lock string, token int64) {
	f.send(&pb.Request{Op: &pb.Request_Write{Write: &pb.WriteRequest{Lock: lock, Key: "k", Value: "v", Token: token}}}, "")
}

func (f *fleet) problems(req *pb.ListProblemsRequest) []*pb.Event {
	resp := f.send(&pb.Request{Op: &pb.Request_ListProblems{ListProblems: req}}, "").GetListProblems()
	return slices.Concat(resp.Deadlocks, resp.Expiries, resp.RejectedWrites)
}

func (f *fleet) timeline(lock string) []*pb.Interval {
	req := &pb.GetLockRequest{Lock: lock, Timeline: true}
	return f.send(&pb.Request{Op: &pb.Request_GetLock{GetLock: req}}, "").GetGetLock().Timeline
}

// overwriteEvents replaces the whole event log with the events of locks that are used once.
func (f *fleet) overwriteEvents() {
	for i, revision := 0, f.live.events.revision; f.live.events.compacted() < revision; i++ {
		f.acquire("busy", fmt.Sprint("busy", i))
		f.close("busy")
	}
}

func describeProblem(e *pb.Event) string {
	return fmt.Sprintf("%s %s %s", strings.TrimPrefix(e.Type.String(), "EVENT_TYPE_"), e.Lock, e.Session.GetName())
}

func TestA6_ProblemsOutliveOtherEvents(t *testing.T) {
	f := newFleet(t)
	f.acquire("a", "L")
	f.acquire("b", "L2", "L")
	f.acquire("a", "L2")
	f.close("b")
	f.sleep(time.Minute)
	f.write("L2", 2)
	for range 2 * maxProblems {
		f.write("L2", 1)
	}
	f.overwriteEvents()

	latest := f.problems(&pb.ListProblemsRequest{PageSize: 2})
	wantLines(t, latest, describeProblem,
		"DEADLOCK L b", "LEASE_ENDED L2 a", "LEASE_ENDED L a", "WRITE_REJECTED L2 ", "WRITE_REJECTED L2 ")
	wantLines(t, f.problems(&pb.ListProblemsRequest{Lock: "L"}), describeProblem, "DEADLOCK L b", "LEASE_ENDED L a")
	wantLines(t, f.problems(&pb.ListProblemsRequest{SessionId: "b"}), describeProblem, "DEADLOCK L b")
	wantLines(t, f.problems(&pb.ListProblemsRequest{MaxRevision: latest[0].Revision}), describeProblem, "DEADLOCK L b")
	if n := f.live.problems.rejectedWrites.len; n != maxProblems {
		t.Errorf("%d rejected writes are retained, want %d", n, maxProblems)
	}
}

func TestA6_TimelineOutlivesOtherEvents(t *testing.T) {
	f := newFleet(t)
	f.queue("L", 2)
	f.sleep(time.Second)
	f.close("L-waiter1")
	f.sleep(time.Second)
	f.close("L")
	f.send(&pb.Request{Op: &pb.Request_Revoke{Revoke: &pb.RevokeRequest{Lock: "L", Token: 2}}}, "")
	f.sleep(time.Minute)
	f.overwriteEvents()
	wantLines(t, f.timeline("L"), func(x *pb.Interval) string {
		return fmt.Sprint(x.Session.Name, " ", x.Token, x.Duration.AsDuration(), x.EndedAgo.AsDuration(), x.Cause, x.Revoked)
	},
		"L-waiter1 0 1s 1m1s CAUSE_SESSION_CLOSED false",
		"L 1 2s 1m0s CAUSE_SESSION_CLOSED false",
		"L-waiter0 0 2s 1m0s CAUSE_UNSPECIFIED false",
		"L-waiter0 2 13s 47s CAUSE_EXPIRED true")
}

func TestA6_TimelinesAndProblemsAreBounded(t *testing.T) {
	f := newFleet(t)
	expire := func(n int) {
		for range n {
			f.acquire("job", "L")
			f.sleep(time.Minute)
		}
	}
	expire(100)
	if got := f.timeline("L"); len(got) != maxTimelineIntervals || got[len(got)-1].Token != 100 {
		t.Errorf("got %d intervals, want the last %d", len(got), maxTimelineIntervals)
	}

	f.metadata = map[string]string{"k": strings.Repeat("v", request.MaxMetadataBytes-1)}
	expire(maxProblemBytes / request.MaxMetadataBytes)
	if timeline, expiries := len(f.timeline("L")), f.live.problems.expiries; timeline != 1 ||
		expiries.bytes > maxProblemBytes || expiries.bytes < maxProblemBytes/2 {
		t.Errorf("large sessions left %d intervals and %d bytes of expiries", timeline, expiries.bytes)
	}
	if size := proto.Size(f.viewAt(f.now).listProblems(nil)); size > maxPageBytes/2 {
		t.Errorf("one of three lists has %d bytes", size)
	}
}

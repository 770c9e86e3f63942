package incident

import (
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/incident/critical"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// askAsTask is like ask, for a task of the graph g/1 under the given session of its run.
func (s script) askAsTask(run, task, after string, claims ...*pb.Claim) (id string) {
	id = run + task
	open := &pb.OpenSessionRequest{Name: "g/1/" + task, Ttl: durationpb.New(30 * time.Second), Metadata: map[string]string{
		pb.MetadataGraphName: "g", pb.MetadataGraphID: "1", pb.MetadataGraphTask: task, pb.MetadataGraphAfter: after,
		pb.MetadataParents: "host " + run,
	}}
	s.apply(&pb.Request{Op: &pb.Request_OpenSession{OpenSession: open}}, id)
	s.seqs[id] = 1
	s.ask(id, claims...)
	return id
}

func TestCriticalPathFollowsAGraph(t *testing.T) {
	s := newScript(t)
	a := s.askAsTask("first", "a", "", claims("a")...)
	unrelated := s.askAsTask("first", "unrelated", "", claims("b")...)
	s.end(a, 10)
	s.end(unrelated, 1)
	s.end(s.askAsTask("first", "b", "a", claims("b")...), 2)
	s.pass(1)
	s.end(s.askAsTask("first", "b", "a", claims("b")...), 3) // a retry
	s.explain("--critical-path g/1/", "took 17.0s, with 4 jobs. Its critical path has 3", "g/1/a ", "!unrelated", "!?",
		"2.0s  12%  between jobs", "follows the graph", "!resumed")
}

func TestCriticalPathShowsACrashInsteadOfBlamingALock(t *testing.T) {
	s := newScript(t)
	s.end(s.askAsTask("first", "a", "", claims("a")...), 10)
	crashed := s.askAsTask("first", "b", "a", claims("b")...)
	s.pass(5)
	s.apply(&pb.Request{Op: &pb.Request_KeepAlive{KeepAlive: &pb.KeepAliveRequest{SessionId: crashed}}}, "")
	s.pass(10)
	resumed := s.askAsTask("second", "b", "a", claims("b")...)
	s.pass(20)
	s.apply(&pb.Request{Op: &pb.Request_KeepAlive{KeepAlive: &pb.KeepAliveRequest{SessionId: resumed}}}, "")
	s.end(resumed, 5)
	s.explain("--critical-path g/1/", "took 50.0s", "30.0s  60%  from a crash or stop until the run resumed",
		"20.0s  40%  working", "!waiting for")
}

func TestCriticalPathOfARunThatResumesBetweenTasks(t *testing.T) {
	s := newScript(t)
	a, b := s.askAsTask("first", "a", "", claims("a")...), s.askAsTask("first", "b", "", claims("b")...)
	s.end(a, 1)
	s.end(b, 9)
	s.pass(60)
	s.end(s.askAsTask("second", "c", "a", claims("c")...), 10) // both parents were already done
	s.explain("--critical-path g/1/ --json", `"total_seconds":80,"worked_seconds":20,`, `"between_seconds":0,"restart_seconds":60`,
		`"client":"g/1/b"`)
}

func TestCriticalPathCountsARestartFromTheEndOfTheEarlierRun(t *testing.T) {
	s := newScript(t)
	failing, long := s.askAsTask("first", "a", "", claims("a")...), s.askAsTask("first", "long", "", claims("b")...)
	s.finish(failing, failed, 1)
	s.end(long, 24)
	s.pass(5)
	s.end(s.askAsTask("second", "a", "", claims("a")...), 10)
	s.explain("--critical-path g/1/ --json", `"total_seconds":40,"worked_seconds":35,`, `"restart_seconds":5,`)
}

func TestCriticalPathBlamesNoLockForACrashInItsQueue(t *testing.T) {
	start := time.Date(2026, 3, 1, 3, 0, 0, 0, time.UTC)
	for _, down := range []int{0, 3600} {
		run := critical.NewRun("g/1/")
		run.From = start
		add := func(second int, session string, e *pb.Event) {
			e.Time = timestamppb.New(start.Add(time.Duration(second) * time.Second))
			e.Session = &pb.SessionInfo{Id: session, Name: "g/1/a", Metadata: map[string]string{
				pb.MetadataGraphName: "g", pb.MetadataGraphID: "1", pb.MetadataGraphTask: "a", pb.MetadataParents: session,
			}}
			run.Add(e)
		}
		add(0, "first", &pb.Event{Type: pb.EventType_EVENT_TYPE_QUEUED, Lock: "L"})
		if down > 0 {
			crash := timestamppb.New(start.Add(100 * time.Second))
			add(100+down, "", &pb.Event{Type: pb.EventType_EVENT_TYPE_LEADER_CHANGED, Since: crash})
		}
		add(115+down, "first", &pb.Event{Type: pb.EventType_EVENT_TYPE_WITHDRAWN, Cause: pb.Cause_CAUSE_SESSION_EXPIRED})
		add(115+down, "first", &pb.Event{Type: pb.EventType_EVENT_TYPE_SESSION_ENDED})
		add(120+down, "second", &pb.Event{Type: pb.EventType_EVENT_TYPE_GRANTED, Lock: "L"})
		add(130+down, "second", &pb.Event{Type: pb.EventType_EVENT_TYPE_SESSION_ENDED})
		if got, want := time.Duration(run.Path(start).Restart), time.Duration(20+down)*time.Second; got != want {
			t.Errorf("the restart took %v, want %v", got, want)
		}
	}
}

package incident

import (
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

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

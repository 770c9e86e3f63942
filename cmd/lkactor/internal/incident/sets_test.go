package incident

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// request opens a session if seq is 1, and sends an acquire.
func (r *recorder) request(name string, seq uint64, claims ...*pb.Claim) {
	if seq == 1 {
		open := &pb.OpenSessionRequest{Name: name, Ttl: durationpb.New(time.Minute)}
		r.apply(&pb.Request{Op: &pb.Request_OpenSession{OpenSession: open}}, name)
	}
	r.step(&pb.Request{Op: &pb.Request_Acquire{Acquire: &pb.AcquireRequest{SessionId: name, Seq: seq, Locks: claims}}})
}

func claims(locks ...string) (all []*pb.Claim) {
	for _, lock := range locks {
		all = append(all, &pb.Claim{Lock: lock})
	}
	return all
}

// recordMoves records a set that waits from 03:00:02 to 03:00:09: at A, at B from :05, and at A
// again from :07. If endFile is set, a new file begins while it waits at B.
func recordMoves(t *testing.T, endFile bool) *recorder {
	r := newRecorder(t)
	r.request("a1", 1, claims("A")...)
	r.request("job", 1, claims("A", "B", "C")...)
	r.request("b", 1, claims("B")...)
	r.request("late", 1, claims("B")...)
	r.close("a1")
	if endFile {
		r.member.EndFile()
	}
	r.request("a2", 1, claims("A")...)
	r.close("b")
	r.close("late")
	r.close("a2")
	return r
}

func TestExplainShowsOneWaitOfASet(t *testing.T) {
	r := recordMoves(t, false)
	r.explain("--session job",
		`A: "job" queued at position 1 for one of its 3 locks; held by "a1"`,
		`A: granted to "job" with token 3, one of its 3 locks (token 2 of "a2" ended with its session)`,
		`C: granted to "job" with token 1, the last of its 3 locks, after waiting 7s`,
		"!one of its 3 locks, after", "!moved", `!B: "job" queued`, `!held by "a2"`,
		"0 rejected requests", "2 moves between queues", "A: 5s in 1 wait, longest 5s", "B: 2s in 1 wait")
	r.explain("--session job --moves", "!see --moves",
		`A: the request of "job" moved on after waiting 3s for its 3 locks`, `B: "job" queued at position 1`)
	r.explain("--json", `"set_size":3,"partial":true,"waiting_since":"2026-03-01T03:00:02Z"`, `!"moved"`)
	r.explain("--json --moves", `"event":"moved"`)
	r.explain(r.soFar()+" --moves", "No problems found", "!moved")
	for _, format := range []string{"svg", "html"} {
		r.explain("--format "+format, "job waits for one of its 3 locks", "!moved to another queue")
		r.explain("--moves --format "+format, "moved to another queue")
	}
}

func TestExplainSelectsALockOfASet(t *testing.T) {
	r := recordMoves(t, false)
	r.explain("--lock B", `!"job" queued`, "one of its 3 locks, after waiting 7s", "B: 5s in 2 waits")
	r.explain("--lock C", "the last of its 3 locks, after waiting 7s", "!total waiting time")
	r.explain("--lock B --session job --to 2026-03-01T03:00:06Z", "Jobs only moved between queues", "B: 1s in 1 wait")
}

func TestExplainPutsASetAtItsPosition(t *testing.T) {
	for _, endFile := range []bool{false, true} {
		r := recordMoves(t, endFile)
		r.explain("--at 2026-03-01T03:00:06.5Z --lock B",
			`1. "job" has waited since 03:00:02 for its 3 locks`, `2. "late"`)
		r.explain("--at 2026-03-01T03:00:06.5Z --lock A", `!"job"`)
	}
}

func TestExplainBeginsInTheMiddleOfAWait(t *testing.T) {
	r := recordMoves(t, true)
	r.member.EndFile()
	r.removeFirstFile()
	r.explain("--session job", "it has waited since 03:00:02", "!minimum hold",
		"the last of its 3 locks, after waiting 7s", "B: 2s in 1 wait")
}

func (r *recorder) removeFirstFile() {
	files, err := filepath.Glob(filepath.Join(r.dir, "history-*"))
	if err != nil {
		r.t.Fatal(err)
	}
	if err := os.Remove(files[0]); err != nil {
		r.t.Fatal(err)
	}
}

func TestRepeatedSetStaysBehindLaterArrivals(t *testing.T) {
	r := newRecorder(t)
	r.request("a", 1, claims("A")...)
	r.request("b", 1, claims("B")...)
	r.request("job", 1, &pb.Claim{Lock: "A"}, &pb.Claim{Lock: "B", Latest: 1})
	r.request("late", 1, claims("B")...)
	r.close("a")
	r.member.EndFile()
	r.close("nobody")
	r.member.EndFile()
	r.removeFirstFile()
	r.explain("--at 2026-03-01T03:00:06Z --lock B", `1. "late"`, `2. "job" (version 1) has waited since 03:00:03`)
}

func TestUnusedLeasesOfASetAreNoProblem(t *testing.T) {
	r := newRecorder(t)
	r.request("b", 1, claims("B")...)
	r.request("job", 1, &pb.Claim{Lock: "A", MaxQueue: 1}, &pb.Claim{Lock: "B"})
	r.step(&pb.Request{Op: &pb.Request_CancelAcquire{CancelAcquire: &pb.CancelAcquireRequest{SessionId: "job", Seq: 1}}})
	r.explain("", `"job" was withdrawn after waiting 1s for its 2 locks`, `token 1 of "job" was released`, "!lost")
	r.explain(r.soFar(), "No problems found")
}

func TestOneCommandCanCloseTwoDeadlocks(t *testing.T) {
	r := newRecorder(t)
	r.request("gate", 1, claims("A1", "A2")...)
	for _, n := range []string{"1", "2"} {
		r.request("set"+n, 1, claims("own"+n)...)
		r.request("set"+n, 2, claims("A"+n, "B"+n)...)
		r.request("other"+n, 1, claims("B"+n)...)
		r.request("other"+n, 2, claims("own"+n)...)
	}
	r.close("gate")
	r.explain("", "2 deadlocks")
}

// A search for problems leaves out that the second session is open, so it is "job#2" only until it
// moves.
func TestSetThatSharesItsNameWaitsOnce(t *testing.T) {
	s := newScript(t)
	s.ask("job", claims("A")...)
	s.ask("job'", claims("A", "B")...)
	s.ask("b", claims("B")...)
	s.end("job", 3)
	s.ask("a", claims("A")...)
	s.end("b", 2)
	s.end("a", 1)
	s.end("job'", 1)
	s.explain(s.soFar(), "A: 4s in 1 wait, longest 4s")
}

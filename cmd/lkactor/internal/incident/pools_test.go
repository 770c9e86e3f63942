package incident

import (
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// resize stores a size as the user "ops", or removes it if it is nil.
func (r *recorder) resize(lock string, size *uint32) {
	r.now += time.Second
	req := &pb.Request{Op: &pb.Request_Resize{Resize: &pb.ResizeRequest{Lock: lock, Size: size}}}
	r.engine.Apply(&pb.Command{Time: int64(r.now), User: "ops", Kind: &pb.Command_Request{Request: req}})
}

func slot(limit uint32) *pb.Claim {
	return &pb.Claim{Lock: "P", Mode: pb.Mode_MODE_SHARED, Limit: limit}
}

// recordPause records a pool that is paused from 03:00:02, has the size 1 from :05, and has none
// from :07.
func recordPause(t *testing.T, endFile bool) *recorder {
	r := newRecorder(t)
	r.request("first", 1, slot(4))
	r.resize("P", new(uint32(0)))
	if endFile {
		r.member.EndFile()
	}
	r.request("job", 1, slot(4))
	r.close("first")
	r.resize("P", new(uint32(1)))
	r.request("late", 1, slot(4))
	r.resize("P", nil)
	r.close("job")
	return r
}

func TestExplainNamesASize(t *testing.T) {
	for _, endFile := range []bool{false, true} {
		r := recordPause(t, endFile)
		for _, flags := range []string{"", "--lock P"} {
			r.explain(flags,
				`P: user "ops" paused the pool; its jobs ask for the limit 4`+"\n",
				`"job" queued at position 1 (shared); paused by user "ops" at 03:00:02`+"\n",
				`with token 2 after waiting 2s (user "ops" set the pool's size to 1)`,
				`"late" queued at position 1 (shared); resized to 1 by user "ops" at 03:00:05; held by "job"`,
				`with token 3 after waiting 1s (user "ops" removed the pool's size)`,
				"3 clients", "0 deadlocks, 3 resizes\n", "!snapshot")
		}
		r.explain("--session job", `paused by user "ops"`, `P: user "ops" set the pool's size to 1`,
			"!paused the pool", "!removed", "2s of that during the pause")
		r.explain("--json", `"event":"size_set"`, `"size":0,"resized_by":"ops"`, `"event":"size_removed"`)
		r.explain(r.soFar(), "No problems found", "!first", "P: 3s in 2 waits, longest 2s\n"+
			`    2s of that during the pause that began at 2026-03-01T03:00:02.000Z (by user "ops")`+"\n"+
			`    1s of that while resized to 1 by user "ops" at 2026-03-01T03:00:05.000Z`+"\n")
		r.explain("--problems --from 2026-03-01T03:00:04Z", "1s of that during the pause")
		r.explain("--problems --to 2026-03-01T03:00:04Z", "1s of that during the pause", "!resized")
		r.explain("--problems --from 2026-03-01T03:00:05.5Z", "!pause", "resized to 1")
	}
}

// These waits are uneventful, so the search returns only their totals.
func TestProblemsRankTheWaitsUnderEachSize(t *testing.T) {
	r := newRecorder(t)
	r.request("first", 1, slot(4))
	r.resize("P", new(uint32(1)))
	for _, turn := range [][2]string{{"first", "second"}, {"second", "third"}} {
		r.request(turn[1], 1, slot(4))
		r.close(turn[0])
	}
	r.resize("P", new(uint32(2)))
	r.close("third")
	r.explain(r.soFar(), "P: 2s in 2 waits, longest 1s\n    2s of that while resized to 1 by", "!resized to 2")
}

func TestIdlePoolGetsNoAllClear(t *testing.T) {
	for size, want := range map[uint32]string{0: "But P is still paused", 2: "No event matches"} {
		r := newRecorder(t)
		r.resize("P", &size)
		r.resize("other", &size)
		r.resize("other", nil)
		r.explain("--problems --lock P --from 2026-03-01T03:00:02Z --to 2026-03-01T03:00:03Z", want)
	}
}

func TestProblemsNameAPauseInForce(t *testing.T) {
	for _, endFile := range []bool{false, true} {
		r := recordPause(t, endFile)
		r.explain("--problems --to 2026-03-01T03:00:04Z", "No problems found", ".\nBut P is still paused")
		for _, flags := range []string{"", " --session first", " --session job", " --lock P"} {
			r.explain(r.soFar()+flags, "No problems found", "!still paused")
		}
		r.resize("Q", new(uint32(0)))
		r.resize("R", new(uint32(0)))
		r.explain(r.soFar(), "But Q and 1 other pool are still paused")
		r.explain("--problems --lock P", "!still paused")
	}
}

func TestStateHasTheSize(t *testing.T) {
	for _, endFile := range []bool{false, true} {
		r := recordPause(t, endFile)
		r.explain("--at 2026-03-01T03:00:04.5Z", "P:\n"+`  paused by user "ops" at 03:00:02`+"\n"+`  1. "job"`)
		r.explain("--at 2026-03-01T03:00:06.5Z --session late", `resized to 1 by user "ops"`, "!paused")
		r.explain("--at 2026-03-01T03:00:07.5Z --lock P", "!resized", "!paused")
	}
}

func TestIdlePoolIsNotFree(t *testing.T) {
	r := newRecorder(t)
	r.request("first", 1, &pb.Claim{Lock: "P"})
	r.request("gone", 1, slot(4))
	r.resize("P", new(uint32(0)))
	r.close("gone")
	r.close("first")
	r.explain("--at 2026-03-01T03:00:05Z --session gone", "No matching lock")

	open := &pb.OpenSessionRequest{Name: "try", Ttl: durationpb.New(time.Minute)}
	r.apply(&pb.Request{Op: &pb.Request_OpenSession{OpenSession: open}}, "try")
	try := &pb.AcquireRequest{SessionId: "try", Seq: 1, Lock: "P", Mode: pb.Mode_MODE_SHARED, Limit: 4, NoWait: true}
	r.step(&pb.Request{Op: &pb.Request_Acquire{Acquire: try}})
	r.member.EndFile()
	r.removeFirstFile()
	r.explain("", "paused the pool; its jobs ask for the limit 4 (from a snapshot)", "!resize")
	r.explain("--session try", `acquire by "try" rejected: paused by user "ops" at 03:00:03`+"\n")
	r.explain("--at 2026-03-01T03:00:06Z --lock P", `paused by user "ops"`, "!free")
	r.explain("--at 2026-03-01T03:00:06Z --json", `"size":0,"resized_by":"ops","resized_at":"2026-03-01T03:00:03Z"`)
	r.explain("--format svg", ">paused<", "1 event, 1 client, 1 lock, from 2026-03-01T03:00:06")
}

func TestSizeIsForgottenAtAGap(t *testing.T) {
	r := newRecorder(t)
	r.request("first", 1, slot(1))
	r.resize("P", new(uint32(0)))
	if err := r.member.Stop(); err != nil {
		t.Fatal(err)
	}
	r.resize("P", nil)
	r.member.Start()
	r.request("job", 1, slot(1))
	r.close("first")
	r.explain("", "has a gap", `"job" queued at position 1 (shared); held by "first"`, "!during the pause")
	r.explain("--at 2026-03-01T03:00:04.5Z", `1. "job"`, "!paused")
	r.explain("--format html", `"size":true,"row":0,"from":1772334002,"to":1772334002,`)
}

// recordCycle records a cycle through a pool of the size 2, which "other" can break by leaving.
func recordCycle(t *testing.T, limit uint32) *recorder {
	r := newRecorder(t)
	r.resize("P", new(uint32(2)))
	r.request("holder", 1, slot(limit))
	r.request("other", 1, slot(limit))
	r.request("waiter", 1, claims("T")...)
	r.request("waiter", 2, slot(limit))
	r.request("holder", 2, claims("T")...)
	return r
}

func TestCircularHoldersDependOnTheSize(t *testing.T) {
	r := recordCycle(t, 1)
	r.resize("P", new(uint32(0)))
	const note = "    it is itself waiting behind this queue"
	r.explain("--at 2026-03-01T03:00:06Z --lock P", "since 03:00:02\n"+note, "!since 03:00:04\n"+note)
	r.explain("--at 2026-03-01T03:00:06Z --lock T", `held by "waiter"`, "!"+note)
	r.explain("--at 2026-03-01T03:00:07Z --lock P", "!"+note)
}

func TestDeadlockIsAttributedToAResize(t *testing.T) {
	r := recordCycle(t, 4)
	r.resize("P", new(uint32(1)))
	for _, flags := range []string{"", "--problems", "--lock T", "--session holder", "--format svg"} {
		r.explain(flags, "size to 1, which closed a cycle; the victim is", "!the acquire by")
	}
	r.explain("--problems", `P: deadlock: user "ops" set the pool's size to 1`, "1 deadlock\n")
	r.explain("--problems --json", `"size":1,"resized_by":"ops"`)
}

func TestTimelineDrawsSizes(t *testing.T) {
	r := recordPause(t, false)
	r.explain("--format svg", ">paused<", ">size 1<", ">paused (ops)<", ">size removed (ops)<", "stored size or pause")
	// The job saw neither the start of the first size nor the end of the second.
	r.explain("--format html --session job",
		`"label":"paused","size":true,"row":0,"from":1772334002,"to":1772334005,`,
		`"label":"size 1","size":true,"row":0,"from":1772334005,"to":1772334007,`)
}

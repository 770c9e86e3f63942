package incident

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/leasekeeper/lkactor/sequencer/history/historytest"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// A recorder writes a history of the lock "L" that begins at 03:00. Each step takes a second.
type recorder struct {
	t      *testing.T
	dir    string
	engine *historytest.Engine
	member *historytest.Member
	now    time.Duration
}

func newRecorder(t *testing.T) *recorder {
	r := &recorder{t: t, dir: t.TempDir(), engine: historytest.NewEngine()}
	r.member = r.engine.NewMember(r.dir)
	start := timestamppb.New(time.Date(2026, 3, 1, 3, 0, 0, 0, time.UTC))
	r.engine.Apply(&pb.Command{Kind: &pb.Command_Tick_{Tick: &pb.Command_Tick{WallTime: start}}})
	return r
}

func (r *recorder) apply(req *pb.Request, newSessionID string) {
	r.engine.Apply(&pb.Command{Time: int64(r.now), NewSessionId: newSessionID, Kind: &pb.Command_Request{Request: req}})
}

func (r *recorder) step(req *pb.Request) {
	r.now += time.Second
	r.apply(req, "")
}

func (r *recorder) acquire(name string, latest int64, once string) {
	open := &pb.OpenSessionRequest{Name: name, Ttl: durationpb.New(time.Minute)}
	r.apply(&pb.Request{Op: &pb.Request_OpenSession{OpenSession: open}}, name)
	req := &pb.AcquireRequest{SessionId: name, Seq: 1, Lock: "L", Latest: latest, Once: once}
	r.step(&pb.Request{Op: &pb.Request_Acquire{Acquire: req}})
}

func (r *recorder) close(name string) {
	r.step(&pb.Request{Op: &pb.Request_CloseSession{CloseSession: &pb.CloseSessionRequest{SessionId: name}}})
}

func (r *recorder) markDone(once string, token int64) {
	r.step(&pb.Request{Op: &pb.Request_MarkDone{MarkDone: &pb.MarkDoneRequest{Lock: "L", Once: once, Token: token}}})
}

// explain checks that the output has each wanted text, or lacks it if that begins with "!".
func (r *recorder) explain(flags string, want ...string) {
	r.t.Helper()
	r.member.EndFile()
	out, err := runExplain(r.t, append(strings.Fields(flags), r.dir)...)
	if err != nil {
		r.t.Fatal(err)
	}
	for _, w := range want {
		text, unwanted := strings.CutPrefix(w, "!")
		if strings.Contains(out, text) == unwanted {
			r.t.Errorf("explain %s: want %q, got\n%s", flags, w, out)
		}
	}
}

// runExplain returns the standard output and error of the command.
func runExplain(t *testing.T, args ...string) (string, error) {
	var out strings.Builder
	cmd := NewExplain()
	cmd.SetOut(&out)
	cmd.SetErr(&out)
	cmd.SetArgs(append(args, "--zone=UTC"))
	err := cmd.ExecuteContext(t.Context())
	return out.String(), err
}

func TestExplainReplacements(t *testing.T) {
	r := newRecorder(t)
	r.acquire("v1", 1, "")
	r.acquire("v6", 6, "")
	r.acquire("plain", 0, "")
	r.acquire("v7", 7, "x")
	r.acquire("v5", 5, "")
	r.member.EndFile()
	r.close("plain")
	r.close("v1")
	r.acquire("v8", 8, "")
	r.acquire("v9", 9, "")
	r.close("v9")
	r.close("v7")
	r.acquire("v2", 2, "")

	r.explain("",
		`"v7" queued at position 1 (version 7, value x); held by "v1"`,
		`"v6" (version 6) was replaced by version 7 of "v7", after waiting 2s`+"\n",
		`"v5" (version 5) was replaced by version 7 of "v7"`+"\n",
		`!"v5" queued`,
		`granted to "v7" (version 7, value x) with token 2 after waiting 3s (`,
		`the request of "v9" ended with its session after 1s`,
		`"v2" (version 2) was replaced by version 7, which the lock had recorded`,
		"0 rejected requests, 0 stale writes, 0 deadlocks, 4 replaced requests\n",
		"L: 10s in 5 waits, longest 3s")
	r.explain("--session v7", `"v6" (version 6) was replaced`)
	r.explain("--session v6 --json", `"event":"replaced"`, `"latest":"6","successor":{"latest":"7","client":"v7"`)
	r.explain(r.soFar(), "No problems found", "!replaced")
	r.explain("--format svg", ">v6 replaced by version 7<", ">replaced<")

	const at = "--at 2026-03-01T03:00:0"
	r.explain(at+"3Z", `1. "v6" (version 6)`, "!v7")
	r.explain(at+"3Z --session v7", "No matching lock")
	r.explain(at+"4Z", `1. "v7" (version 7, value x) has waited since 03:00:04`+"\n", `2. "plain"`, "!v6")
	r.explain(at+"5.5Z", `held by "v1" (version 1)`, `2. "plain"`, "!v5",
		`1. "v7" (version 7, value x) has waited since 03:00:02, counting any requests that it replaced`)
}

func TestExplainNamesTheJobThatDidTheWork(t *testing.T) {
	r := newRecorder(t)
	r.acquire("slow", 0, "monday")
	r.step(&pb.Request{Op: &pb.Request_Revoke{Revoke: &pb.RevokeRequest{Lock: "L", Token: 1, Force: true}}})
	r.acquire("failing", 0, "monday")
	r.acquire("waiter", 0, "monday")
	r.markDone("monday", 1) // the last grant is not the one that records the value
	r.close("failing")
	r.acquire("next", 0, "tuesday")
	r.markDone("tuesday", 3)
	r.acquire("late", 0, "monday")

	const late = `"late" was skipped, already done for monday by "slow"`
	const record = `token 1 of "slow" recorded monday as done`
	r.explain("", late, record, `!monday by "failing"`)
	r.explain("--lock L", late, record)
	r.explain("--session late", late)
	r.explain("--session waiter", `"waiter" was skipped`, record, "!tuesday")
}

func TestExplainSkips(t *testing.T) {
	r := newRecorder(t)
	r.acquire("a", 0, "monday")
	r.acquire("b", 0, "monday")
	r.markDone("monday", 1)
	r.acquire("c", 0, "monday")
	r.step(&pb.Request{Op: &pb.Request_Revoke{Revoke: &pb.RevokeRequest{Lock: "L", Token: 1, Force: true}}})
	const hostile = "<x>\u202e"
	r.acquire("d", 0, hostile)
	r.markDone(hostile, 2)
	r.acquire("e", 0, hostile)
	r.markDone("monday", 1)
	r.markDone("sunday", 1)

	r.explain("",
		`token 1 of "a" recorded monday as done`,
		`"b" was skipped, already done for monday, after waiting 1s`,
		`"c" was skipped, already done for monday by "a"`+"\n",
		`!"c" queued`,
		`already done for "<x>\u202e"`, "!\u202e",
		`stale attempt to record sunday as done with token 1 of "a" rejected: token 2 of "d" wrote at 03:00:07`,
		"mark_done at 03:00:09: accepted, so monday is done",
		"3 skipped requests", "L: 1s in 1 wait,")
	r.explain("--at 2026-03-01T03:00:04Z", `held by "a" (value monday)`, "!waited")
	r.explain("--json", `"event":"skipped"`, `"once":"monday"`, "!\u202e")
	for _, format := range []string{"svg", "html"} {
		r.explain("--format "+format, "c skipped, already done for monday", "monday recorded as done", "!<x>", "!\u202e")
	}
}

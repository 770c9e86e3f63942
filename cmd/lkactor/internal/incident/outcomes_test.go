package incident

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/leasekeeper/lkactor/sequencer/pb"
)

var (
	succeeded = &pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_KIND_SUCCEEDED}
	failed    = &pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_KIND_FAILED, ExitCode: 3}
	panicked  = &pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_KIND_PANICKED}
	killed    = &pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_KIND_CANCELED, Signal: 15}
)

// begin starts a job whose name is its ID up to any slash.
func (r *recorder) begin(id string, locks ...string) {
	name, _, _ := strings.Cut(id, "/")
	open := &pb.OpenSessionRequest{Name: name, Metadata: map[string]string{pb.MetadataHost: "h1", "token": "7"}}
	r.apply(&pb.Request{Op: &pb.Request_OpenSession{OpenSession: open}}, id)
	r.lock(id, 1, locks...)
}

func (r *recorder) lock(id string, seq uint64, locks ...string) {
	req := &pb.AcquireRequest{SessionId: id, Seq: seq, Locks: claims(locks...)}
	r.apply(&pb.Request{Op: &pb.Request_Acquire{Acquire: req}}, "")
}

func (r *recorder) finish(id string, outcome *pb.Outcome, heldLeases uint32) {
	req := &pb.CloseSessionRequest{SessionId: id, Outcome: outcome, HeldLeases: heldLeases}
	r.step(&pb.Request{Op: &pb.Request_CloseSession{CloseSession: req}})
}

func (r *recorder) write(lock string, token int64) {
	r.step(&pb.Request{Op: &pb.Request_Write{Write: &pb.WriteRequest{Lock: lock, Key: "k", Value: "v", Token: token}}})
}

func (r *recorder) wallTime() string {
	return time.Date(2026, 3, 1, 3, 0, 0, 0, time.UTC).Add(r.now).Format(time.RFC3339)
}

func TestExplainListsFailedJobs(t *testing.T) {
	r := newRecorder(t)
	r.begin("good", "L")
	r.finish("good", succeeded, 1)
	r.begin("old", "L")
	r.finish("old", nil, 0)
	r.explain("--problems", "No problems found", "!Failed jobs")
	r.explain("--lock L", `job "good" on h1 succeeded`, `!job "old"`)

	for i := range 5 {
		id := fmt.Sprint("export/", i)
		r.begin(id, "L")
		r.finish(id, failed, 0)
		r.finish(id, failed, 0) // a duplicate
	}
	r.begin("load", "A", "B")
	r.finish("load", panicked, 0)
	r.begin("early", "C")
	r.step(&pb.Request{Op: &pb.Request_Release{Release: &pb.ReleaseRequest{SessionId: "early", Lock: "C", Token: 1}}})
	r.finish("early", killed, 0)

	r.explain("--problems", `Failed jobs:
  "early": 1 time; the last, at 2026-03-01T03:00:15.000Z on h1, canceled and ended with signal 15
  "load": 1 time; the last, at 2026-03-01T03:00:13.000Z on h1, panicked
  "export": 5 times; the last, at 2026-03-01T03:00:11.000Z on h1, failed with exit code 3
`, "!good", `!job "export"`)
	r.explain("--problems --lock B", `job "load" on h1 panicked`, "Problems found", "!export")
	r.explain("--problems --lock C", `"early": 1 time`, "!load")
	r.explain("--problems --session export", `"export": 5 times`, "!load")
	r.explain("--problems --session good", "No problems found")
	r.explain("--problems --json", `"outcome":{"kind":"failed","exit_code":3,"locks":["L"]}`, "!succeeded")
	r.explain("--format svg", "job failed", "load panicked", "job &#34;good&#34; on h1 succeeded")
}

func TestLostLeaseCountsAsOneFailure(t *testing.T) {
	r := newRecorder(t)
	r.begin("paused", "L")
	r.step(&pb.Request{Op: &pb.Request_Revoke{Revoke: &pb.RevokeRequest{Lock: "L", Token: 1, Force: true}}})
	r.finish("paused", succeeded, 1) // the job learns of its loss from the response
	r.begin("crashed", "A", "B")
	r.now += time.Minute
	r.write("other", 1)
	r.explain("--problems", `"paused": 1 time; the last, at 2026-03-01T03:00:02.000Z on h1, revoked`,
		`"crashed": 1 time; the last, at 2026-03-01T03:00:17.000Z on h1, lost its lease`)
	r.explain("--lock L", `job "paused" on h1 revoked`, "!succeeded")
}

func TestWriteAfterEarlierLossGetsNoAllClear(t *testing.T) {
	for name, test := range map[string]struct {
		grants  int
		pause   time.Duration
		newFile bool
	}{
		"many grants ago": {grants: 1001},
		"long ago":        {pause: time.Hour},
		"in another file": {pause: time.Hour, newFile: true},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRecorder(t)
			r.begin("stalled", "L")
			r.now += time.Minute
			for i := range test.grants {
				id := fmt.Sprint("next/", i)
				r.begin(id, "L")
				r.apply(&pb.Request{Op: &pb.Request_CloseSession{CloseSession: &pb.CloseSessionRequest{SessionId: id}}}, "")
			}
			r.begin("filler", "other")
			r.finish("filler", nil, 0)
			if test.newFile {
				r.member.EndFile()
			}
			r.now += test.pause
			from := r.wallTime()
			r.begin("healthy", "M")
			r.write("M", 1)
			r.finish("healthy", succeeded, 1)
			r.write("M", 1) // after a release
			before := " --from " + from + " --to " + r.wallTime()
			r.write("L", 1)
			period := " --from " + from + " --to " + r.wallTime()

			r.explain("--problems"+before, "No problems found")
			r.explain("--problems --lock M"+period, "No problems found")
			r.explain("--problems --lock L"+period, "!No problems found", "token 1")
			r.explain("--problems"+period, "!No problems found", "token 1")
		})
	}
}

func TestDeadlockConcernsEveryLockOfItsVictim(t *testing.T) {
	r := newRecorder(t)
	r.begin("older", "A")
	r.begin("victim", "B", "aside")
	r.lock("older", 2, "B")
	r.lock("victim", 2, "A")
	r.explain("--problems --lock aside", `the victim is "victim"`, "Problems found")

	out := explainPlain(t, `[["acquire",0,"a","A",9],["acquire",0,"b","B",9],["acquire",0,"b","aside",9],`+
		`["acquire",1,"a","B",9],["acquire",2,"b","A",9]]`, "--problems", "--lock", "aside")
	if !strings.Contains(out, `the victim is "b"`) {
		t.Errorf("got %s", out)
	}
}

func TestPictureUsesTheZone(t *testing.T) {
	r := newRecorder(t)
	r.begin("job", "L")
	r.now += 9 * time.Second
	r.finish("job", succeeded, 1)
	r.member.EndFile()
	var out strings.Builder
	cmd := NewExplain()
	cmd.SetOut(&out)
	cmd.SetArgs([]string{r.dir, "--format", "svg", "--zone", "Asia/Kolkata"})
	err := cmd.ExecuteContext(t.Context())
	for _, want := range []string{">IST<", ">08:30:04<", "At 2026-03-01T08:30:00.000+05:30"} {
		if err != nil || !strings.Contains(out.String(), want) {
			t.Errorf("want %q, got %v and\n%s", want, err, &out)
		}
	}
}

func TestWriteAfterLossInAGapGetsNoAllClear(t *testing.T) {
	r := newRecorder(t)
	r.begin("stalled", "L")
	if err := r.member.Stop(); err != nil {
		t.Fatal(err)
	}
	r.now += time.Minute
	r.begin("healthy", "M") // by now, the lease on L has expired
	r.member.Start()
	r.write("other", 1)
	r.write("other", 1)
	from := r.wallTime()
	r.write("M", 1)
	r.write("L", 1)
	period := " --from " + from + " --to " + r.wallTime()

	r.explain("--problems --lock M"+period, "No problems found")
	r.explain("--problems --lock L"+period, "!No problems found", "token 1 of L")
	r.explain("--problems"+period, "!No problems found", "token 1 of L")
}

func TestMarkDoneAfterEarlierLossIsNoLateWrite(t *testing.T) {
	r := newRecorder(t)
	r.begin("stalled", "L")
	r.now += time.Hour
	r.begin("filler", "other")
	r.finish("filler", nil, 0)
	from := r.wallTime()
	r.markDone("monday", 1)
	r.explain("--problems --from "+from+" --to "+r.wallTime(), "No problems found")
}

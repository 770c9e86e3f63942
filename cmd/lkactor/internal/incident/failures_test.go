package incident

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/incident/trace"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// live lets time pass while the given sessions send keepalives.
func (s script) live(d time.Duration, ids ...string) {
	for end := s.now + d; s.now < end; {
		s.now = min(end, s.now+30*time.Minute)
		for _, id := range ids {
			s.apply(&pb.Request{Op: &pb.Request_KeepAlive{KeepAlive: &pb.KeepAliveRequest{SessionId: id}}}, "")
		}
	}
}

// idle lets time pass on a service that notices each expiry in time.
func (s script) idle(seconds int) {
	for range seconds {
		s.pass(1)
		s.engine.Apply(&pb.Command{Time: int64(s.now), Kind: &pb.Command_Tick_{Tick: new(pb.Command_Tick)}})
	}
}

// try runs a job that finds L busy, and does not wait.
func (s script) try(id string) {
	s.ask(id, &pb.Claim{Lock: "L", NoWait: true})
	s.end(id, 0)
}

// soFar returns the flags for the problems up to the present.
func (r *recorder) soFar() string { return "--problems --to " + r.wallTime() }

func TestJobKilledWhileItWaitsIsAProblem(t *testing.T) {
	s := newScript(t)
	s.ask("holder", claims("L")...)
	s.begin("killed", "L")
	s.idle(20)
	s.finish("holder", succeeded, 1)
	for _, flags := range []string{"", " --lock L", " --session killed"} {
		s.explain("--problems"+flags, "Problems found", `1 place in a queue of "killed" on h1`,
			`crashed or was killed while waiting for "L"`)
	}
	s.explain("--problems --session holder", "No problems found")
	s.explain("--problems --json", `"event":"withdrawn"`)
}

func TestRunThatHangsIsAProblem(t *testing.T) {
	for name, today := range map[string]func(script){
		"refused": func(s script) { s.try("export'") },
		"queued":  func(s script) { s.ask("export'", claims("L")...) },
	} {
		for _, newFile := range []bool{false, true} {
			t.Run(fmt.Sprint(name, newFile), func(t *testing.T) {
				s := newScript(t)
				s.ask("export", claims("L")...)
				s.live(24*time.Hour, "export")
				if newFile {
					s.member.EndFile()
				}
				s.live(time.Hour, "export")
				from := " --from " + s.wallTime()
				today(s)
				s.live(time.Minute, "export")
				period := s.soFar() + from
				for _, flags := range []string{"", " --lock L", " --session export", " --session export'"} {
					s.explain(period+flags, "Problems found", `"export": stuck`, `"export" has held "L" for 25h1m`)
				}
				s.explain(period+" --json", `{"event":"unfinished"`)
				s.explain(period+" --lock other", "!stuck")

				// What happened after the period does not change the answer.
				s.end("export", 1)
				s.explain(period, `"export": stuck`)
			})
		}
	}
}

func TestSkipBehindAHealthyRunIsNoProblem(t *testing.T) {
	s := newScript(t)
	s.ask("export", claims("L")...)
	s.live(3*time.Hour, "export")
	s.finish("export", succeeded, 1)
	s.ask("export'", claims("L")...)
	s.live(2*time.Hour, "export'")
	s.try("export''")
	for _, flags := range []string{"", " --lock L", " --session export"} {
		s.explain(s.soFar()+flags, "No problems found")
	}
}

func TestQueueThatMovesIsNoProblem(t *testing.T) {
	s := newScript(t)
	ids := strings.Fields("a b c d e f g")
	for _, id := range ids {
		s.ask(id, claims("L")...)
	}
	for i, id := range ids[:5] {
		s.live(20*time.Minute, ids[i:]...)
		s.finish(id, succeeded, 1)
	}
	s.explain(s.soFar(), "No problems found")
}

func TestHistoryThatBreaksOffDuringAJobGetsNoAllClear(t *testing.T) {
	s := newScript(t)
	s.ask("done", claims("A")...)
	s.finish("done", succeeded, 1)
	s.ask("export", claims("L")...)
	for _, flags := range []string{"", " --lock L", " --session export", " --from 2026-03-01T03:00 --to 06:00"} {
		s.explain("--problems"+flags, "Problems found", `"export": still running when the history broke off`, `!"done"`)
	}
	s.explain("--problems --lock A", "No problems found")
	s.explain("--problems --to 2026-03-01T03:01", "Inconclusive", "does not say how 1 run ended")
}

func TestFailureConcernsTheLocksThatTheJobHadReleased(t *testing.T) {
	s := newScript(t)
	s.ask("job", claims("a")...)
	s.release("job", "a", 1)
	s.member.EndFile()
	s.ask("job", claims("b")...)
	s.release("job", "b", 1)
	s.finish("job", failed, 0)
	s.ask("good", claims("c")...)
	s.finish("good", succeeded, 1)
	s.explain("--problems --lock a", "Problems found", `"job": 1 time`, `job "job" failed with exit code 3`)
	s.explain("--problems --lock a --json", `"locks":["a","b"]`)
	s.explain("--problems --lock c", "No problems found")
}

func TestJobsThatGaveUpInABacklogAreCounted(t *testing.T) {
	s := newScript(t)
	open := &pb.OpenSessionRequest{Name: "mail", Metadata: map[string]string{pb.MetadataUnsent: "1744"}}
	s.apply(&pb.Request{Op: &pb.Request_OpenSession{OpenSession: open}}, "id")
	s.finish("id", &pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_KIND_FAILED}, 0)
	s.explain("--problems", `"mail": 1,744 times`, "gave up waiting")
	s.ask("other", claims("L")...)
	s.finish("other", succeeded, 1)
	s.explain("--problems --lock L", "Inconclusive", `runs of "mail" gave up in their client's backlog`)
	s.explain("--problems --lock L --session other", "No problems found")
}

func TestRecoveredJobsStandApart(t *testing.T) {
	s := newScript(t)
	for i, outcome := range []*pb.Outcome{succeeded, failed, succeeded} {
		id := fmt.Sprint("flaky/", i)
		s.begin(id, "L")
		s.finish(id, outcome, 0)
		s.member.EndFile()
	}
	s.begin("broken", "L")
	s.finish("broken", failed, 0)
	for _, flags := range []string{"", " --lock L"} {
		s.explain("--problems"+flags, "Failed jobs:\n  \"broken\": 1 time", "made good:\n  \"flaky\": 1 time")
	}
}

func TestLossesWithOneCauseAreOneEntry(t *testing.T) {
	for cause, wait := range map[string]func(script, int){
		"keepalives stopped":          script.idle,
		"the service was unavailable": script.pass,
	} {
		s := newScript(t)
		for i := range 200 {
			s.begin(fmt.Sprint("job", i), fmt.Sprint("L", i%25))
		}
		wait(s, 60)
		s.write("other", 1)
		s.member.EndFile()
		out, err := runExplain(t, "--problems", s.dir)
		lines := strings.Split(out, "\n")
		if err != nil || len(lines) > 90 || !strings.HasPrefix(out, "Problems found") || lines[3] != "Failed jobs:" ||
			!strings.HasPrefix(lines[2], "  25 leases and 175 places in queues") || !strings.Contains(lines[2], cause) {
			t.Errorf("want the cause %q, got %v and\n%s", cause, err, out)
		}
	}
}

func TestJobThatEndedInAGapIsNotStillRunning(t *testing.T) {
	s := newScript(t)
	s.ask("export", claims("L")...)
	if err := s.member.Stop(); err != nil {
		t.Fatal(err)
	}
	s.end("export", 10)
	s.member.Start()
	s.ask("next", claims("M")...)
	s.end("next", 10)
	for _, flags := range []string{"", " --lock L", " --session export"} {
		s.explain("--problems"+flags, "Inconclusive", "has a gap", "!still running")
	}
}

func TestUnreadableEndOfAHistoryIsNoCrash(t *testing.T) {
	s := newScript(t)
	s.ask("export", claims("L")...)
	s.member.EndFile()
	s.finish("export", succeeded, 1)
	s.member.EndFile()
	files, _ := filepath.Glob(filepath.Join(s.dir, "history-*"))
	if err := os.WriteFile(files[len(files)-1], []byte("damaged\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	out, err := runExplain(t, "--problems", s.dir)
	if err != nil || !strings.HasPrefix(out, "Inconclusive") || strings.Contains(out, "broke off") {
		t.Errorf("got %v and\n%s", err, out)
	}
}

func TestNameOfAFailedJobCannotForgeALine(t *testing.T) {
	s := newScript(t)
	const name = "\x1b[2J\nNo problems found"
	s.begin(name, "L")
	s.finish(name, failed, 1)
	s.explain("--problems", `"\x1b[2J\nNo problems found": 1 time`, "!\x1b", "!\nNo problems")
}

func TestDigestIsBounded(t *testing.T) {
	var d digest
	for range maxDetails + 2 {
		d.add(new(trace.Event))
	}
	if text := d.details(); strings.Count(text, "\n") != maxDetails+2 || !strings.Contains(text, "and 2 more events") {
		t.Errorf("got %d events, and %d left out", d.shown, d.omitted)
	}
}

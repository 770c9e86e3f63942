package sequencer

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/datadriven"

	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// TestScripts runs each block in testdata on a new sequencer actor, in simulated time. The output
// lists the responses in the order in which they arrive, each with its time and input line number.
// An input line is one of:
//
//	SESSION REQUEST ARGS  send a request, in protobuf text format; SESSION is a name or "-"
//	as USER[:PREFIX] ...  the same, as a user who sees all locks, or those with the prefix
//	sleep DURATION
//	lead, follow          start or end a term
//	stall                 block the journal
//	commit, drop, lose    unblock it: its proposal commits, is not logged, or has an unknown outcome
//	log                   print the proposals since the last "log"
//	stored [USER]         print the bytes that count against a user's quota
//
// The block's arguments set every user's quota, and "cluster" makes reads confirm leadership.
func TestScripts(t *testing.T) {
	datadriven.Walk(t, "testdata", func(t *testing.T, path string) {
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) (out string) {
			var config Config
			d.MaybeScanArgs(t, "sessions", &config.Quota.Sessions)
			d.MaybeScanArgs(t, "leases", &config.Quota.Leases)
			d.MaybeScanArgs(t, "leases_per_session", &config.Quota.LeasesPerSession)
			d.MaybeScanArgs(t, "watches", &config.Quota.Watches)
			d.MaybeScanArgs(t, "stored_bytes", &config.Quota.StoredBytes)
			d.MaybeScanArgs(t, "in_flight", &config.Quota.InFlight)
			d.MaybeScanArgs(t, "max_ttl", &config.Quota.MaxTTL)
			d.MaybeScanArgs(t, "floor", (*int64)(&config.TokenFloor))
			synctest.Test(t, func(t *testing.T) {
				s := script{harness: newHarness(t, config, d.HasArg("cluster")), start: time.Now()}
				for i, line := range strings.Split(d.Input, "\n") {
					s.run(i+1, line)
					synctest.Wait()
				}
				out = s.out.String()
			})
			return out
		})
	})
}

type script struct {
	*harness
	start time.Time
	out   strings.Builder
}

func (s *script) run(number int, line string) {
	word, rest, _ := strings.Cut(line, " ")
	switch word {
	case "sleep":
		d, err := time.ParseDuration(rest)
		if err != nil {
			s.t.Fatal(err)
		}
		// A timer that wakes the actor would race with the lines that have used its state or s.out
		// directly. A message orders them.
		if _, err := s.Stats(); err != nil {
			s.t.Fatal(err)
		}
		time.Sleep(d)
	case "lead":
		s.lead()
	case "follow":
		s.follow()
	case "stall":
		s.journal.stall()
	case "commit":
		s.journal.resume(nil)
	case "drop":
		s.journal.resume(ErrNotLogged)
	case "lose":
		s.journal.resume(errLost)
	case "stored":
		fmt.Fprintf(&s.out, "%s: %d bytes\n", line, s.actor.machine.Usage(rest).StoredBytes)
	case "log":
		for _, p := range s.journal.drain() {
			fmt.Fprintf(&s.out, "logged %s\n", describeProposal(p))
		}
	default:
		s.send(line, func(resp *pb.Response) {
			text := describeResponse(resp)
			if lock := resp.GetAcquire().GetLock(); lock != "" && strings.Contains(line, " locks:") {
				text += " lock=" + lock
			}
			fmt.Fprintf(&s.out, "%v #%d %s\n", time.Since(s.start), number, text)
		})
	}
}

func describeProposal(p *pb.Proposal) string {
	var names []string
	for _, cmd := range p.Commands {
		name := oneofName(cmd)
		if req := cmd.GetRequest(); req != nil {
			name = oneofName(req)
		} else if cmd.GetTick().GetWallTime() != nil {
			name = "wall_time"
		}
		names = append(names, fmt.Sprintf("%s@%v", name, time.Duration(cmd.Time)))
	}
	return fmt.Sprint(names)
}

func describeResponse(resp *pb.Response) string {
	switch r := resp.Result.(type) {
	case *pb.Response_Error:
		line := fmt.Sprint(r.Error.Reason, " ", r.Error.Field)
		if r.Error.QuotaFull {
			line += " full"
		}
		return strings.Join(strings.Fields(line), " ")
	case *pb.Response_Acquire:
		out := strings.TrimPrefix(r.Acquire.Status.String(), "ACQUIRE_STATUS_")
		if l := r.Acquire.Lease; l != nil {
			out += fmt.Sprintf(" token=%d remaining=%v", l.Token, l.Remaining.AsDuration())
		}
		for _, l := range r.Acquire.Leases {
			out += fmt.Sprintf(" %s#%d(%v)", l.Lock, l.Token, l.Remaining.AsDuration())
		}
		if r.Acquire.Position != 0 {
			out += fmt.Sprint(" position=", r.Acquire.Position)
		}
		if r.Acquire.Latest != 0 {
			out += fmt.Sprintf(" latest=%d recorded=%d", r.Acquire.Latest, r.Acquire.RecordedLatest)
		}
		for _, e := range r.Acquire.Cycle {
			out += fmt.Sprintf(" %s-%s->%s", e.Waiter.Name, e.Lock, e.Blocker.Name)
		}
		return out
	case *pb.Response_GetLock:
		out := "holders:"
		for _, h := range r.GetLock.Lock.Holders {
			out += fmt.Sprintf(" %s remaining=%v", h.Session.Name, h.Lease.Remaining.AsDuration())
		}
		return out
	case *pb.Response_GetSession:
		s := r.GetSession.Session
		out := s.Info.Name + ":"
		for _, l := range s.Leases {
			out += " holds=" + l.Lock
		}
		if s.WaitingFor != "" {
			out += " awaits=" + s.WaitingFor
		}
		if s.RequestedCount > 1 {
			out += fmt.Sprint(" requested=", s.RequestedCount)
			for _, l := range s.Requested {
				out += " " + l.Lock + ":" + strings.TrimPrefix(l.State.String(), "STATE_")
			}
		}
		for _, l := range r.GetSession.Contended {
			out += " contended=" + l.Name
		}
		return out
	case *pb.Response_GetWaitChain:
		out := "chain:"
		for _, link := range r.GetWaitChain.Links {
			out += fmt.Sprintf(" %s->%s", link.Waiter.Session.Name, link.Lock.Name)
		}
		return out
	case *pb.Response_GetStats:
		out := fmt.Sprint("longest_wait=", r.GetStats.Totals.GetLongestWait().AsDuration())
		for _, root := range r.GetStats.Roots {
			out += fmt.Sprintf(" %s=%v", root.Lock, root.LongestWaitBehind.AsDuration())
		}
		return out
	case *pb.Response_ListEvents:
		out := fmt.Sprint("revision=", r.ListEvents.Revision)
		for _, e := range r.ListEvents.Events {
			line := fmt.Sprintln(e.Revision, e.Type, e.Session.GetName(), e.Lock, e.Cause, e.Once)
			line = strings.NewReplacer("EVENT_TYPE_", "", "CAUSE_UNSPECIFIED", "").Replace(line)
			out += "\n  " + strings.Join(strings.Fields(line), " ")
		}
		return out
	}
	return oneofName(resp)
}

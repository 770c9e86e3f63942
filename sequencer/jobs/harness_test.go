package jobs_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/leasekeeper/lkactor/sequencer/access"
	"github.com/leasekeeper/lkactor/sequencer/history"
	"github.com/leasekeeper/lkactor/sequencer/history/historytest"
	"github.com/leasekeeper/lkactor/sequencer/jobs"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

var (
	origin = time.Date(2026, 3, 1, 0, 0, 0, 0, time.UTC)

	succeeded = &pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_KIND_SUCCEEDED}
	failed    = &pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_KIND_FAILED, ExitCode: 3}
	timedOut  = &pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_KIND_FAILED, ExitCode: 75}
	canceled  = &pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_KIND_CANCELED, Signal: 15}
	leaseLost = &pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_KIND_LEASE_LOST}
)

// A night records the history of some jobs.
type night struct {
	t      *testing.T
	dir    string
	engine *historytest.Engine
	member *historytest.Member
	now    time.Duration
	seq    uint64
	alive  []string // the sessions that send keepalives
	events []*pb.Event
}

func newNight(t *testing.T) *night {
	n := &night{t: t, dir: t.TempDir(), engine: historytest.NewEngine()}
	n.member = n.engine.NewMember(n.dir)
	n.member.FileBytes = 4 << 10
	n.pass(0)
	n.pass(1500 * time.Microsecond) // so that the times have decimals
	return n
}

func (n *night) apply(cmd *pb.Command) *pb.Response {
	cmd.Time = int64(n.now)
	resp, events := n.engine.Apply(cmd)
	n.events = append(n.events, events...)
	return resp
}

func (n *night) send(req *pb.Request) *pb.Response {
	return n.apply(&pb.Command{Kind: &pb.Command_Request{Request: req}})
}

// pass lets time pass, in which the sessions that are alive stay open.
func (n *night) pass(d time.Duration) {
	for end := n.now + d; ; {
		n.now = min(end, n.now+time.Minute)
		n.apply(&pb.Command{Kind: &pb.Command_Tick_{Tick: &pb.Command_Tick{WallTime: timestamppb.New(origin.Add(n.now))}}})
		for _, id := range n.alive {
			if id != "" {
				n.send(&pb.Request{Op: &pb.Request_KeepAlive{KeepAlive: &pb.KeepAliveRequest{SessionId: id}}})
			}
		}
		if n.now == end {
			return
		}
	}
}

// open opens a session. labels are keys and values.
func (n *night) open(name string, labels ...string) (id string) {
	metadata := map[string]string{pb.MetadataHost: "h.example", "decoy": `"partial":true,"outcome":{"kind":1}`}
	for i := 0; i < len(labels); i += 2 {
		metadata[labels[i]] = labels[i+1]
	}
	id = fmt.Sprint("id-", len(n.alive))
	n.alive = append(n.alive, id)
	open := &pb.OpenSessionRequest{Name: name, Ttl: durationpb.New(2 * time.Minute), Metadata: metadata}
	n.apply(&pb.Command{NewSessionId: id, Kind: &pb.Command_Request{
		Request: &pb.Request{Op: &pb.Request_OpenSession{OpenSession: open}},
	}})
	return id
}

func (n *night) acquire(id string, req *pb.AcquireRequest) string {
	n.seq++
	req.SessionId = id
	req.Seq = n.seq
	if err := n.send(&pb.Request{Op: &pb.Request_Acquire{Acquire: req}}).GetError(); err != nil {
		n.t.Fatal(err)
	}
	return id
}

func (n *night) begin(name, lock string, labels ...string) (id string) {
	return n.acquire(n.open(name, labels...), &pb.AcquireRequest{Lock: lock})
}

func (n *night) try(name, lock string) {
	n.end(n.acquire(n.open(name), &pb.AcquireRequest{Lock: lock, NoWait: true}), nil)
}

func (n *night) silence(id string) {
	for i := range n.alive {
		if n.alive[i] == id {
			n.alive[i] = ""
		}
	}
}

func (n *night) end(id string, outcome *pb.Outcome) {
	n.silence(id)
	n.pass(time.Second)
	n.send(&pb.Request{Op: &pb.Request_CloseSession{CloseSession: &pb.CloseSessionRequest{SessionId: id, Outcome: outcome}}})
}

func (n *night) kill(id string) {
	n.silence(id)
	n.pass(3 * time.Minute)
}

func (n *night) revoke(id string, force bool) {
	n.send(&pb.Request{Op: &pb.Request_RevokeSession{RevokeSession: &pb.RevokeSessionRequest{SessionId: id, Force: force}}})
}

func (n *night) search(s jobs.Search, user *access.User) *pb.ListJobsResponse {
	n.t.Helper()
	n.member.EndFile()
	source, err := history.Directory(n.dir)
	if err != nil {
		n.t.Fatal(err)
	}
	s.Read = func(req *pb.ReadHistoryRequest, visit func(*history.Brief), send func(*pb.ReadHistoryResponse) error) error {
		return history.Search{Source: source, Visit: visit}.Run(n.t.Context(), req, user, send)
	}
	resp, err := s.Run()
	if err != nil {
		n.t.Fatal(err)
	}
	return resp
}

// ask searches the files, and checks that the decoded events give the same rows.
func (n *night) ask(q jobs.Query) *pb.ListJobsResponse {
	n.t.Helper()
	now := origin.Add(n.now)
	resp := n.search(jobs.Search{Query: q, Now: now, Live: true}, access.Local())
	table := jobs.NewTable(q)
	for _, e := range n.events {
		table.Add(e)
	}
	got := &pb.ListJobsResponse{Jobs: resp.Jobs, Runs: resp.Runs}
	decoded := table.Answer(now)
	if want := (&pb.ListJobsResponse{Jobs: decoded.Jobs, Runs: decoded.Runs}); !proto.Equal(got, want) {
		n.t.Errorf("the files give\n%v\nbut the events give\n%v", got, want)
	}
	return resp
}

// checkRows compares rows in the form "NAME HEALTH FAILURES/RUNS: TEXT".
func checkRows(t *testing.T, resp *pb.ListJobsResponse, want ...string) {
	t.Helper()
	var got []string
	for _, job := range resp.Jobs {
		if job.Stuck != strings.HasPrefix(job.Text, "stuck;") {
			t.Errorf("the field stuck contradicts the text: %v", job)
		}
		health := strings.TrimPrefix(job.Health.String(), "JOB_HEALTH_")
		got = append(got, fmt.Sprintf("%s %s %d/%d: %s", job.Name, health, job.FailureCount, job.RunCount, job.Text))
	}
	if got, want := strings.Join(got, "\n"), strings.Join(want, "\n"); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

func checkLimit(t *testing.T, resp *pb.ListJobsResponse, want string) {
	t.Helper()
	if !strings.Contains(strings.Join(resp.Limits, "\n"), want) {
		t.Errorf("the limits are %q, want %q", resp.Limits, want)
	}
}

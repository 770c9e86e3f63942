package sequencer

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/asynkron/protoactor-go/actor"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"

	"github.com/leasekeeper/lkactor/actors/testutil/systemtest"
	"github.com/leasekeeper/lkactor/sequencer/access"
	"github.com/leasekeeper/lkactor/sequencer/machine"
	"github.com/leasekeeper/lkactor/sequencer/machine/machinetest"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

var errLost = errors.New("connection lost")

// A testJournal commits each proposal at once, unless it is stalled.
type testJournal struct {
	mu        sync.Mutex
	replica   *Replica
	proposals []*pb.Proposal
	outcome   chan error // not nil while stalled
	following bool       // another member is the leader
	forwarded [][]*Call  // the test must answer them
}

func (j *testJournal) Start(r *Replica) error {
	j.replica = r
	return nil
}

func (j *testJournal) Stop() {}

func (j *testJournal) Append(p *pb.Proposal) error {
	j.mu.Lock()
	j.proposals = append(j.proposals, p)
	outcome := j.outcome
	j.mu.Unlock()
	if outcome != nil {
		if err := <-outcome; err != nil {
			return err
		}
	}
	return j.replica.Apply(EntryID{Index: p.Id}, p)
}

func (j *testJournal) Forward(calls []*Call) bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.following {
		j.forwarded = append(j.forwarded, calls)
	}
	return j.following
}

func (j *testJournal) setFollowing(following bool) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.following = following
}

// drainForwarded returns the batches that were forwarded since the last call.
func (j *testJournal) drainForwarded() (batches [][]*Call) {
	j.mu.Lock()
	defer j.mu.Unlock()
	batches = j.forwarded
	j.forwarded = nil
	return batches
}

func (j *testJournal) stall() {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.outcome = make(chan error, 1)
}

func (j *testJournal) resume(outcome error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.outcome <- outcome
	j.outcome = nil
}

// drain returns the proposals since the last call.
func (j *testJournal) drain() (proposals []*pb.Proposal) {
	j.mu.Lock()
	defer j.mu.Unlock()
	proposals = j.proposals
	j.proposals = nil
	return proposals
}

// A harness is a leading sequencer in a synctest bubble, which also detects leaked goroutines.
type harness struct {
	*Handle
	actor    *sequencerActor // may be used only after synctest.Wait
	t        *testing.T
	system   *actor.ActorSystem
	journal  *testJournal
	term     Term
	sessions map[string]string // IDs by name
}

func newHarness(t *testing.T, config Config, cluster bool) *harness {
	h := &harness{
		t:        t,
		journal:  new(testJournal),
		term:     Term{ConfirmReads: cluster},
		sessions: map[string]string{},
	}
	h.system = systemtest.New(t)
	config.Journal = h.journal
	a, err := spawn(h.system, config)
	if err != nil {
		t.Fatal(err)
	}
	h.actor = a
	h.Handle = a.Handle
	t.Cleanup(func() {
		h.Stop()
		<-h.Done()
	})
	_ = h.journal.Start(h.Replica())
	h.lead()
	return h
}

func (h *harness) lead() {
	h.term.Number++
	h.term.Since = time.Now()
	h.Replica().Lead(h.term)
	synctest.Wait()
}

// follow ends the current term.
func (h *harness) follow() {
	h.Replica().EndTerm(h.term.Number)
	synctest.Wait()
}

// snapshot starts a snapshot, which the caller must close.
func (h *harness) snapshot() machine.Snapshot {
	s, err := h.Replica().Snapshot()
	if err != nil {
		h.t.Fatal(err)
	}
	return s
}

// copyOfState returns a machine that is restored from a new snapshot.
func (h *harness) copyOfState() *machine.Machine {
	records := machinetest.ReadSnapshot(h.t, h.snapshot())
	m, err := machinetest.Restore(records)
	if err != nil {
		h.t.Fatal(err)
	}
	return m
}

// restore replaces the state, as a follower does when it installs a snapshot.
func (h *harness) restore(m *machine.Machine) {
	if err := h.Replica().Restore(m); err != nil {
		h.t.Fatal(err)
	}
}

// parse converts "SESSION REQUEST ARGS" to a request.
func (h *harness) parse(line string) *pb.Request {
	session, rest, _ := strings.Cut(line, " ")
	op, args, _ := strings.Cut(rest, " ")
	if op == "open_session" {
		args += fmt.Sprintf(" name:%q", session)
	} else if session != "-" {
		args += fmt.Sprintf(" session_id:%q", h.sessions[session])
	}
	req := new(pb.Request)
	if err := prototext.Unmarshal([]byte(op+"{"+args+"}"), req); err != nil {
		h.t.Fatalf("%s: %v", line, err)
	}
	return req
}

// send parses a line and sends the request. The line may start with "as USER" or "as USER:PREFIX".
func (h *harness) send(line string, reply func(*pb.Response)) {
	user := access.Local()
	if rest, ok := strings.CutPrefix(line, "as "); ok {
		var prefix string
		user.Name, line, _ = strings.Cut(rest, " ")
		user.Name, prefix, _ = strings.Cut(user.Name, ":")
		user.Roles = map[string]access.Role{prefix: access.RoleAdmin}
	}
	req := h.parse(line)
	recordAndReply := func(resp *pb.Response) {
		if opened := resp.GetOpenSession(); opened != nil {
			h.sessions[req.GetOpenSession().Name] = opened.SessionId
		}
		reply(resp)
	}
	err := h.Send(h.t.Context(), &Call{User: user, Request: req, Reply: recordAndReply})
	if err != nil {
		reply(err.(*pb.Error).Response())
	}
}

// call sends a request and returns its response, or nil if the sequencer stops first.
func (h *harness) call(format string, args ...any) *pb.Response {
	replies := make(chan *pb.Response, 1)
	h.send(fmt.Sprintf(format, args...), func(resp *pb.Response) { replies <- resp })
	select {
	case resp := <-replies:
		return resp
	case <-h.Done():
		return nil
	}
}

// oneofName returns the name of the field that is set in the first oneof of m.
func oneofName(m proto.Message) string {
	r := m.ProtoReflect()
	oneof := r.Descriptor().Oneofs().Get(0)
	return string(r.WhichOneof(oneof).Name())
}

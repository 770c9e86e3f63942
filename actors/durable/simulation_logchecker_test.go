package durable

import (
	"bytes"
	"context"
	"sync"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/leasekeeper/lkactor/actors/durable/internal/member"
	"github.com/leasekeeper/lkactor/actors/durable/internal/node"
	"github.com/leasekeeper/lkactor/sequencer/pb"
	requests "github.com/leasekeeper/lkactor/sequencer/request"
)

// attemptField is a field that pb.Request does not have. Protobuf preserves it, so it identifies
// an attempt in the log, where a retry would look the same.
const attemptField protowire.Number = 1000

// A logChecker compares the entries that members apply with each other, with the responses that
// jobs have received, and with the real time. It is safe for concurrent use.
type logChecker struct {
	start time.Time

	mu       sync.Mutex
	trace    *trace
	entries  map[uint64][]byte // by index
	attempts []*attempt        // by the value of attemptField
	// lag is a lower bound on how far the engine's clock is behind the time since start. An outage
	// adds to the true difference, and nothing may reduce it (E5).
	lag time.Duration
}

// An attempt is a request that was sent once.
type attempt struct {
	request   *pb.Request
	sent      time.Duration // since the start of the checker
	index     uint64        // the entry that has applied it, or 0
	notLogged *pb.Error     // the response, if it has promised that there will be no such entry
}

func newLogChecker(trace *trace) *logChecker {
	return &logChecker{start: time.Now(), trace: trace, entries: map[uint64][]byte{}}
}

// roundTrip sends a request to a member, and checks the response against the log.
func (c *logChecker) roundTrip(ctx context.Context, m *simMember, req *pb.Request) (*pb.Response, error) {
	if requests.Is(req, requests.Query) {
		return m.engine.RoundTrip(ctx, req)
	}
	a := c.newAttempt(req)
	resp, err := m.engine.RoundTrip(ctx, a.request)
	if err != nil {
		return nil, err
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	if resp.GetError() == nil && a.index == 0 {
		c.trace.failf("early response: {%v} has succeeded, but no member has applied it", a.request)
	}
	if resp.GetError().GetReason() == pb.Reason_REASON_NOT_LOGGED {
		a.notLogged = resp.GetError()
		c.checkNotLogged(a)
	}
	return resp, nil
}

func (c *logChecker) newAttempt(req *pb.Request) *attempt {
	c.mu.Lock()
	defer c.mu.Unlock()
	a := &attempt{request: proto.CloneOf(req), sent: time.Since(c.start)}
	tag := protowire.AppendTag(nil, attemptField, protowire.VarintType)
	a.request.ProtoReflect().SetUnknown(protowire.AppendVarint(tag, uint64(len(c.attempts))))
	c.attempts = append(c.attempts, a)
	return a
}

// findAttempt returns nil if the request has not come from roundTrip. The caller must hold c.mu.
func (c *logChecker) findAttempt(req *pb.Request) *attempt {
	field := req.ProtoReflect().GetUnknown()
	if len(field) == 0 {
		return nil
	}
	number, _ := protowire.ConsumeVarint(field[protowire.SizeTag(attemptField):])
	return c.attempts[number]
}

// checkNotLogged checks an attempt after its response or its entry. The caller must hold c.mu.
func (c *logChecker) checkNotLogged(a *attempt) {
	if a.notLogged != nil && a.index != 0 {
		c.trace.failf("false NOT_LOGGED: entry %d has {%v}, but the response was %q", a.index, a.request, a.notLogged)
	}
}

// recordEntry checks an entry that a member is about to apply.
func (c *logChecker) recordEntry(name string, e *raftpb.Entry) {
	c.mu.Lock()
	defer c.mu.Unlock()
	index := e.GetIndex()
	if known, ok := c.entries[index]; ok {
		if !bytes.Equal(known, e.Data) {
			c.trace.failf("different entries: %s applies another entry %d than was applied before", name, index)
		}
		return
	}
	c.entries[index] = e.Data

	entry := new(pb.LogEntry)
	if err := proto.Unmarshal(e.Data, entry); err != nil {
		c.trace.failf("invalid entry: entry %d of %s: %v", index, name, err)
	}
	for _, cmd := range entry.GetProposal().GetCommands() {
		c.recordCommand(index, cmd)
	}
}

// recordCommand checks a command when it is first applied. The caller must hold c.mu.
func (c *logChecker) recordCommand(index uint64, cmd *pb.Command) {
	// The leader has read its clock after the request was sent, and before now.
	stamp := time.Duration(cmd.Time)
	if ahead := stamp + c.lag - time.Since(c.start); ahead > 0 {
		c.trace.failf("fast clock: the timestamp of entry %d is at least %v ahead", index, ahead)
	}
	a := c.findAttempt(cmd.GetRequest())
	if a == nil {
		return
	}
	c.lag = max(c.lag, a.sent-stamp)

	if a.index != 0 {
		c.trace.failf("repeated request: {%v} was sent once, but is in entries %d and %d", a.request, a.index, index)
	}
	a.index = index
	c.checkNotLogged(a)
}

// A checkedMachine shows a member's entries to a logChecker and an audit. It implements
// node.StateMachine.
type checkedMachine struct {
	node.StateMachine
	checker *logChecker
	audit   *audit
	member  member.Member
}

func (m checkedMachine) Apply(e *raftpb.Entry) error {
	m.checker.recordEntry(m.member.Name, e)
	m.audit.recordApplied(m.member, e.GetIndex())
	return m.StateMachine.Apply(e)
}

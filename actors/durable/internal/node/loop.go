package node

import (
	"errors"
	"fmt"
	"runtime/debug"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/leasekeeper/lkactor/actors/durable/internal/member"
	"github.com/leasekeeper/lkactor/actors/durable/internal/store"
)

// This file is the goroutine that owns Raft. It alternates between events (clock ticks, entries to
// propose and other members' messages) and the work that Raft asks for; see ready.go.

const (
	// electionTicks is Config.Timeout in ticks. The leader sends a heartbeat on every tick.
	electionTicks = 10
	// A heartbeat waits behind the entries that are on their way to a follower. These limits keep
	// that wait below a second on a link of 5 Mbit/s, although one larger entry may always be sent.
	maxAppendBytes   = 64 << 10
	maxInflightBytes = 256 << 10
	maxInflightCount = 64
	// maxApplyBytes limits the entries that are applied before the loop looks at its events again.
	maxApplyBytes = 256 << 10
)

// A loop is the state of the goroutine that runs Raft.
type loop struct {
	*Node
	network Network // nil for a single server
	raft    *raft.RawNode
	ties    tieBreaker
	notices noticeBuffer

	applied store.Position
	// leader is the last leader that has sent a message. A member that lags may not have it in its
	// table of members.
	leader member.Member

	// Each of these is the last term in which something has happened, or 0.
	syncedTerm      uint64 // the term was stored
	announcedTerm   uint64 // this member has proposed StateMachine.TermStart
	establishedTerm uint64 // StateMachine.Establish was called

	// catchUp is the first commit index that the leader of a term has reported; see leaderCommit. A
	// follower counts as caught up once it has applied that much.
	catchUp store.Position

	leading  uint64    // the term that the state machine leads, or 0
	pending  *proposal // in the log, but not applied yet
	transfer *transfer

	snapshots *snapshotter
	received  store.Snapshot // set while Raft decides whether to install it
}

// run returns the failure that has ended the loop, or nil if the node was stopped.
func (l *loop) run() (err error) {
	defer func() {
		if p := recover(); p != nil { // this is how Raft reports a broken invariant
			err = fmt.Errorf("raft cannot continue: %v\n%s", p, debug.Stack())
		}
	}()
	if err := l.start(); err != nil {
		return err
	}

	var ticks <-chan time.Time // a single server has no timeouts, so it sleeps while it is idle
	if l.network != nil {
		ticker := time.NewTicker(l.config.Timeout / electionTicks)
		defer ticker.Stop()
		ticks = ticker.C
	}
	for l.ctx.Err() == nil {
		if err := l.handleReady(); err != nil {
			return err
		}
		if err := l.handleEvents(ticks); err != nil {
			return err
		}
	}
	return nil
}

// start loads the newest snapshot, and starts Raft after it.
func (l *loop) start() (err error) {
	s := l.config.Store
	if s.Newest().Index > 0 {
		if err := l.restore(); err != nil {
			return err
		}
	}
	l.raft, err = raft.NewRawNode(&raft.Config{
		ID:                        l.config.Self.ID,
		Storage:                   storage{s, l.Members},
		Applied:                   l.applied.Index,
		ElectionTick:              electionTicks,
		HeartbeatTick:             1,
		MaxSizePerMsg:             maxAppendBytes,
		MaxInflightBytes:          maxInflightBytes,
		MaxInflightMsgs:           maxInflightCount,
		MaxCommittedSizePerReady:  maxApplyBytes,
		CheckQuorum:               true,
		PreVote:                   true,
		StepDownOnRemoval:         true,
		DisableProposalForwarding: true,
		Logger:                    raftLogger{l.config.Logger},
	})
	return err
}

// begin records that the loop is about to do something that can block.
func (l *loop) begin(name string) { l.activity.Store(&activity{name: name, began: time.Now()}) }

// alwaysReady is a closed channel, which keeps a select from blocking.
var alwaysReady = func() chan struct{} {
	c := make(chan struct{})
	close(c)
	return c
}()

// handleEvents waits for an event unless Raft has more work, and then handles the events that have
// queued up, so that they share one write.
func (l *loop) handleEvents(ticks <-chan time.Time) error {
	l.startDueWork()
	var busy <-chan struct{}
	if l.raft.HasReady() {
		busy = alwaysReady
	}
	proposals := l.proposals
	if l.transfer != nil {
		proposals = nil // Raft would drop them
	}

	l.activity.Store(nil)
	var err error
	select {
	case <-busy:
	case <-ticks:
		err = l.tick()
	case <-l.notices.due:
		l.send(l.notices.take())
	case p := <-proposals:
		l.propose(p)
	case event := <-l.events:
		err = event(l)
	case err = <-l.config.Store.Failed():
	case <-l.ctx.Done():
	}
	for n := len(l.events); n > 0 && err == nil; n-- {
		event := <-l.events
		err = event(l)
	}
	return err
}

// tick advances Raft's clock. It first waits for the state machine, so that a leader whose state
// machine hangs falls silent and is replaced.
func (l *loop) tick() error {
	l.begin("waiting for the sequencer")
	if err := l.config.Machine.Ping(); err != nil {
		return err
	}
	l.raft.Tick()
	return nil
}

// step passes another member's message to Raft.
func (l *loop) step(from member.Member, m *raftpb.Message) error {
	if m.GetTerm() >= l.raft.BasicStatus().GetTerm() {
		if err := checkRollback(l.config.Store, m); err != nil {
			return errors.Join(err, l.config.Store.RecordRollback(err))
		}
	}
	if committed, ok := leaderCommit(m); ok && m.GetTerm() > l.catchUp.Term {
		l.catchUp = store.Position{Term: m.GetTerm(), Index: committed}
	}
	if !l.ties.admit(m) {
		return nil
	}
	_ = l.raft.Step(m) // it fails only for a response from a member that Raft does not know
	if l.raft.BasicStatus().Lead == from.ID {
		l.leader = from
	}
	return nil
}

// leaderCommit returns the index up to which the leader has committed its log, if m reports it.
//
// Raft caps the Commit of a heartbeat at what the follower has acknowledged, so that field cannot
// show a lag. But heartbeats may be all that a restarted follower of an idle cluster receives. The
// leader therefore puts its own commit index into a heartbeat's Index, which Raft does not use. A
// leader that leaves it 0 reports nothing.
func leaderCommit(m *raftpb.Message) (index uint64, ok bool) {
	switch m.GetType() {
	case raftpb.MsgApp, raftpb.MsgSnap:
		return max(m.GetCommit(), m.GetSnapshot().GetMetadata().GetIndex()), true
	case raftpb.MsgHeartbeat:
		return m.GetIndex(), m.GetIndex() != 0
	}
	return 0, false
}

// stepSnapshot is like step for a snapshot. It installs the file at once if Raft accepts it.
func (l *loop) stepSnapshot(from member.Member, m *raftpb.Message, received store.Snapshot) error {
	l.received = received
	defer func() { l.received = store.Snapshot{} }()
	if err := l.step(from, m); err != nil {
		return err
	}
	return l.handleReady()
}

// find returns the member or the leader with an ID, or the zero value.
func (l *loop) find(id uint64) member.Member {
	m, ok := l.Members().Find(id)
	if !ok && id == l.leader.ID {
		return l.leader
	}
	return m
}

func (l *loop) setMembers(table *member.Table) {
	l.members.Store(table)
	if l.network != nil {
		l.network.SetPeers(table.Select(func(m member.Member) bool { return m.ID != l.config.Self.ID }))
	}
}

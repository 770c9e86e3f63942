package node

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"slices"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/leasekeeper/lkactor/actors/durable/internal/member"
	"github.com/leasekeeper/lkactor/actors/durable/internal/store"
)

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

	applied store.Position
	// leader is the last leader that has sent a message. A member that lags may not have it in its
	// table.
	leader member.Member

	// Each of these is the last term in which something has happened, or 0.
	syncedTerm      uint64 // the term was stored
	announcedTerm   uint64 // this member has proposed StateMachine.TermStart
	establishedTerm uint64 // StateMachine.Establish was called

	// catchUp is the commit index in the first append or snapshot from the leader of a term.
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

// startDueWork starts what is due in Raft's current state.
func (l *loop) startDueWork() {
	status := l.raft.BasicStatus()
	term := status.GetTerm()
	isLeader := status.RaftState == raft.StateLeader

	// The table is current only once everything that is committed has been applied.
	isAlone := status.Applied == status.GetCommit() && l.Members().IsOnlyVoter(l.config.Self.ID)
	if isAlone && status.RaftState == raft.StateFollower {
		_ = l.raft.Campaign() // it never fails
	}

	mustAnnounce := isLeader && l.announcedTerm != term
	if mustAnnounce && !l.changeIsPending() { // see change.go
		if err := l.raft.Propose(l.config.Machine.TermStart(term)); err == nil {
			l.announcedTerm = term
		}
	}

	// A transfer waits for the pending proposal, so that it has a definite outcome.
	if t := l.transfer; t != nil && isLeader && l.pending == nil {
		if !t.started {
			t.started = true
			l.raft.TransferLeader(t.to)
		}
		if l.raft.BasicStatus().LeadTransferee == raft.None { // Raft has refused, or has given up
			close(t.failed)
			l.transfer = nil
		}
	}
}

// leads reports whether this member may propose in a term. Nothing can change that before the loop
// handles its next event, so an entry is always logged in the term in which it was stamped.
func (l *loop) leads(term uint64) bool {
	status := l.raft.BasicStatus()
	isLeader := status.RaftState == raft.StateLeader && status.GetTerm() == term
	// Propose abandons its entry when the view moves on or the node stops. The next entry would be
	// stamped without knowing whether that one is applied.
	mayHaveAbandoned := l.View().Term > term || l.ctx.Err() != nil
	return isLeader && l.leading == term && !mayHaveAbandoned
}

func (l *loop) propose(p *proposal) {
	if !l.leads(p.term) || l.raft.Propose(p.data) != nil {
		p.done <- ErrNotLeader
		return
	}
	l.pending = p
}

// step passes another member's message to Raft.
func (l *loop) step(from member.Member, m *raftpb.Message) error {
	if m.GetTerm() >= l.raft.BasicStatus().GetTerm() {
		if err := checkRollback(l.config.Store, m); err != nil {
			return errors.Join(err, l.config.Store.RecordRollback(err))
		}
	}
	replicates := m.GetType() == raftpb.MsgApp || m.GetType() == raftpb.MsgSnap
	if replicates && m.GetTerm() > l.catchUp.Term {
		committed := max(m.GetCommit(), m.GetSnapshot().GetMetadata().GetIndex())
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

// stepSnapshot is like step for a snapshot. It installs the file at once if Raft accepts it.
func (l *loop) stepSnapshot(from member.Member, m *raftpb.Message, received store.Snapshot) error {
	l.received = received
	defer func() { l.received = store.Snapshot{} }()
	if err := l.step(from, m); err != nil {
		return err
	}
	return l.handleReady()
}

// handleReady does the work that Raft has accumulated, in the order that raft.Ready requires.
func (l *loop) handleReady() error {
	if l.raft.HasReady() {
		rd := l.raft.Ready()
		status := l.raft.BasicStatus()

		// A leader may write its entries while its followers do: Raft counts the leader's own copy
		// only after Advance. Any other member's messages promise that something is durable.
		leadsSyncedTerm := status.RaftState == raft.StateLeader && status.GetTerm() == l.syncedTerm
		sendFirst := leadsSyncedTerm && !l.changeIsPending() // see change.go
		if sendFirst {
			l.send(rd.Messages)
		}
		if err := l.write(rd); err != nil {
			return err
		}
		l.syncedTerm = status.GetTerm()
		if !sendFirst {
			l.send(rd.Messages)
		}
		if err := l.apply(rd); err != nil {
			return err
		}
		l.raft.Advance(rd)
	}

	if err := l.updateRole(); err != nil {
		return err
	}
	if l.snapshots.isDue() {
		l.begin("beginning a snapshot")
		return l.snapshots.take(l.applied)
	}
	return nil
}

// write makes the snapshot, the entries and the state of rd durable.
func (l *loop) write(rd raft.Ready) error {
	l.begin("writing to the log")
	s := l.config.Store
	if !raft.IsEmptySnap(rd.Snapshot) {
		if index := rd.Snapshot.GetMetadata().GetIndex(); index != l.received.Index {
			return fmt.Errorf("raft has accepted snapshot %d, which has no file", index)
		}
		if err := s.Install(l.received, rd.HardState); err != nil {
			return err
		}
	}
	began := time.Now()
	if err := s.Save(rd.HardState, rd.Entries); err != nil {
		return err
	}
	if took := time.Since(began); took > l.config.Timeout/2 {
		l.config.Logger.Warn("the disk is slow", "sync", took.Round(time.Millisecond))
	}
	if n := len(rd.Entries); n > 0 {
		l.config.Machine.Stored(rd.Entries[0].GetIndex(), rd.Entries[n-1].GetIndex())
	}
	// A member that forgot that a change has committed could wait forever for the vote of the
	// member that the change has removed.
	if !rd.MustSync && slices.ContainsFunc(rd.CommittedEntries, isChange) {
		return s.Sync()
	}
	return nil
}

// send passes messages to the network. Raft repeats those that are lost, except for a snapshot.
func (l *loop) send(messages []*raftpb.Message) {
	if l.network == nil {
		return
	}
	for _, m := range messages {
		l.ties.sending(m)
		if m.GetType() == raftpb.MsgSnap {
			l.snapshots.send(l.network, l.find(m.GetTo()), m)
		} else {
			l.network.Send(m)
		}
	}
}

// apply passes the snapshot and the committed entries of rd to the state machine.
func (l *loop) apply(rd raft.Ready) error {
	if !raft.IsEmptySnap(rd.Snapshot) {
		if err := l.restore(); err != nil {
			return err
		}
		l.reportInstalled()
	}
	for _, e := range rd.CommittedEntries {
		l.begin("applying a log entry")
		if e.GetTerm() > l.leading {
			l.stepDown() // the state machine must not take another leader's entry for its own
		}
		if err := l.applyEntry(e); err != nil {
			return err
		}
		l.applied = store.PositionOf(e)
		l.snapshots.logBytes += len(e.Data) + entryOverheadBytes
		l.publishProgress()
		if l.pending != nil && bytes.Equal(l.pending.data, e.Data) {
			l.pending.done <- nil
			l.pending = nil
		}
	}
	return nil
}

func (l *loop) applyEntry(e *raftpb.Entry) error {
	if len(e.Data) == 0 {
		return nil // Raft's own first entry of a term, or a change that it has refused
	}
	if !isChange(e) {
		return l.config.Machine.Apply(e)
	}
	change, err := member.DecodeChange(e)
	if err != nil {
		return err
	}
	if next := l.Members().Apply(change); next != l.Members() {
		// Raft may send a snapshot from within ApplyConfChange, so storage must know the table.
		l.setMembers(next)
		l.raft.ApplyConfChange(change.ConfChange())
	}
	return nil
}

// restore loads the store's newest snapshot.
func (l *loop) restore() error {
	l.begin("loading a snapshot")
	l.stepDown()
	newest := l.config.Store.Newest()
	if err := newest.ReadState(l.config.Machine.Restore); err != nil {
		return err
	}
	l.applied = newest.Position
	l.snapshots.logBytes = 0
	l.setMembers(newest.Members)
	return nil
}

// updateRole brings the state machine and the view into step with Raft.
func (l *loop) updateRole() error {
	status := l.raft.BasicStatus()
	term := status.GetTerm()
	self := l.config.Self
	if status.Lead != self.ID || term != l.leading {
		l.stepDown()
	}

	// Once the term's first entry is applied, so is everything from earlier terms.
	if status.Lead != raft.None && term != l.establishedTerm && term == l.config.Machine.StartedTerm() {
		l.begin("waiting for the sequencer")
		l.establishedTerm = term
		if err := l.config.Machine.Establish(status.Lead == self.ID); err != nil {
			return err
		}
		if status.Lead == self.ID {
			l.lead(term)
		}
	}

	l.publishProgress()
	if status.Lead == self.ID && l.leading == 0 {
		l.view.set(term, member.Member{})
	} else {
		l.view.set(term, l.find(status.Lead))
	}
	return nil
}

// lead publishes that the state machine leads a term.
func (l *loop) lead(term uint64) {
	l.leading = term
	l.elections.Add(1)
	l.publishProgress()
	view := l.view.set(term, l.config.Self)
	if view.Term != term {
		l.config.Machine.EndTerm(term)
		return
	}
	// Receive can end the view while the loop is blocked.
	context.AfterFunc(view.Context, func() { l.config.Machine.EndTerm(term) })
}

// stepDown ends the term that the state machine leads, if any.
func (l *loop) stepDown() {
	if l.leading == 0 {
		return
	}
	l.config.Machine.EndTerm(l.leading)
	l.leading = 0
	l.transfer = nil
	if l.pending != nil {
		l.pending.done <- ErrLeadershipLost
		l.pending = nil
	}
}

func (l *loop) publishProgress() {
	isEstablished := l.establishedTerm != 0 && l.establishedTerm == l.syncedTerm
	follows := l.catchUp.Term == l.establishedTerm && l.applied.Index >= l.catchUp.Index
	p := Progress{
		Committed: l.config.Store.Commit(),
		Applied:   l.applied.Index,
		CaughtUp:  isEstablished && (l.leading != 0 || follows),
	}
	if p != l.Progress() {
		l.progress.Store(new(p))
	}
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

package node

import (
	"bytes"
	"fmt"
	"slices"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/leasekeeper/lkactor/actors/durable/internal/member"
	"github.com/leasekeeper/lkactor/actors/durable/internal/store"
)

// handleReady does the work that Raft has accumulated, in the order that raft.Ready requires: it
// writes to the log, sends messages, and applies the committed entries.
func (l *loop) handleReady() error {
	if l.raft.HasReady() {
		rd := l.raft.Ready()
		status := l.raft.BasicStatus()

		// A leader may write its entries while its followers do: Raft counts the leader's own copy
		// only after Advance. Any other member's messages promise that something is durable.
		leadsSyncedTerm := status.RaftState == raft.StateLeader && status.GetTerm() == l.syncedTerm
		sendFirst := leadsSyncedTerm && !l.changeIsPending() // see change.go
		if sendFirst {
			l.send(l.notices.holdBack(rd.Messages))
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
	// Raft needs no sync if only the commit index has moved, but a change of members does. A member
	// that forgot that such a change has committed could wait forever for the vote of the member
	// that the change has removed.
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
		if m.GetType() == raftpb.MsgHeartbeat {
			m.Index = new(l.raft.BasicStatus().GetCommit()) // see leaderCommit
		}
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

// publishProgress updates what Node.Progress returns. The member has caught up once it has applied
// the first entry of the current term and, as a follower, everything up to l.catchUp.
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

package node

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/leasekeeper/lkactor/actors/durable/internal/member"
	"github.com/leasekeeper/lkactor/actors/durable/internal/store"
)

// This file is where the other members' messages and snapshots enter the node. It checks them
// before Raft sees them, because Raft trusts its input.

// Receive passes a message to the loop, or drops it if the loop is too far behind. It never blocks,
// because a later message may show that another member has become the leader. It returns an error
// if the message is invalid.
func (n *Node) Receive(from member.Member, m *raftpb.Message) error {
	isAddressed := m.GetFrom() == from.ID && m.GetTo() == n.config.Self.ID && m.GetTerm() > 0
	if !isAddressed || !isBetweenMembers(m.GetType()) {
		return fmt.Errorf("invalid %v from %x to %x in term %d", m.GetType(), m.GetFrom(), m.GetTo(), m.GetTerm())
	}

	// A stalled leader learns here that it has been replaced, and answers its callers.
	if m.GetType() == raftpb.MsgHeartbeat && m.GetTerm() > n.View().Term {
		n.view.set(m.GetTerm(), from)
	}
	select {
	case n.events <- func(l *loop) error { return l.step(from, m) }:
	default:
	}
	return nil
}

// isBetweenMembers reports whether members send each other messages of a type. A snapshot is not
// one of them, because it comes with a file.
func isBetweenMembers(t raftpb.MessageType) bool {
	switch t {
	case raftpb.MsgApp, raftpb.MsgAppResp, raftpb.MsgHeartbeat, raftpb.MsgHeartbeatResp, raftpb.MsgPreVote,
		raftpb.MsgPreVoteResp, raftpb.MsgVote, raftpb.MsgVoteResp, raftpb.MsgTimeoutNow:
		return true
	}
	return false
}

// ReceiveSnapshot stores the snapshot file from the leader of a term, and waits until Raft has
// installed or ignored it.
func (n *Node) ReceiveSnapshot(ctx context.Context, from member.Member, term uint64, file io.Reader) error {
	select {
	case n.receiving <- struct{}{}:
		defer func() { <-n.receiving }()
	default:
		return errors.New("another snapshot is arriving")
	}
	received, err := n.config.Store.ReceiveSnapshot(file)
	if _, isDisk := errors.AsType[*fs.PathError](err); isDisk {
		_ = n.post(n.ctx, func(*loop) error { return fmt.Errorf("storing the leader's snapshot: %w", err) })
		return err
	}
	if err != nil {
		return err
	}
	if term < received.Term {
		received.Discard()
		return fmt.Errorf("invalid snapshot of term %d from the leader of term %d", received.Term, term)
	}

	m := &raftpb.Message{
		Type:     raftpb.MsgSnap.Enum(),
		From:     &from.ID,
		To:       new(n.config.Self.ID),
		Term:     &term,
		Snapshot: received.Metadata(),
	}
	handled := make(chan struct{})
	err = n.post(ctx, func(l *loop) error {
		defer close(handled)
		defer received.Discard()
		return l.stepSnapshot(from, m, received)
	})
	if err != nil {
		received.Discard()
		return err
	}
	select {
	case <-handled:
		return nil
	case <-n.ctx.Done():
		return ErrStopped
	}
}

// ReportUnreachable reports that messages to a member may have been lost. It may block until ctx is
// done.
func (n *Node) ReportUnreachable(ctx context.Context, id uint64) {
	_ = n.post(ctx, func(l *loop) error { // it fails only if the report no longer matters
		l.raft.ReportUnreachable(id)
		return nil
	})
}

// Raft assumes that no member forgets what it has acknowledged. That is false if a directory is
// replaced by an old copy. A member that finds evidence of such a rollback stops for good, and
// keeps its log. A restart must not help: a later leader would send a snapshot that is too new to
// compare, and so erase the evidence.

// checkRollback returns an error if a message from a leader shows a rollback. The leader's term
// must be at least this member's.
func checkRollback(s *store.Store, m *raftpb.Message) error {
	last, _ := s.LastIndex() // it is in memory
	// A heartbeat commits only entries that this member has acknowledged. Raft would panic.
	if m.GetType() == raftpb.MsgHeartbeat && m.GetCommit() > last {
		return fmt.Errorf("%s is an old copy: this member has acknowledged entry %d, but its log ends with entry %d; "+
			"restart it on a new directory, keep the old one, and use 'lkactor cluster replace' (ReplaceMember)",
			s.Dir(), m.GetCommit(), last)
	}
	// Raft would acknowledge committed entries without comparing them.
	if index := firstContradiction(s, m); index != 0 {
		return fmt.Errorf("the leader's log differs at entry %d, which this member has applied: other members were "+
			"rolled back to old copies of their directories, and tokens may have repeated; keep %s, stop all jobs and "+
			"members, and then use 'lkactor backup --data' and 'lkactor restore'", index, s.Dir())
	}
	return nil
}

// firstContradiction returns the first index at which a message differs from a committed entry, or
// 0 if there is none.
func firstContradiction(s *store.Store, m *raftpb.Message) uint64 {
	var at store.Position
	switch m.GetType() {
	case raftpb.MsgApp:
		at = store.Position{Term: m.GetLogTerm(), Index: m.GetIndex()}
	case raftpb.MsgSnap:
		meta := m.GetSnapshot().GetMetadata()
		at = store.Position{Term: meta.GetTerm(), Index: meta.GetIndex()}
	default:
		return 0
	}
	if contradicts(s, at, nil) {
		return at.Index
	}
	for _, e := range m.Entries {
		if contradicts(s, store.PositionOf(e), e) {
			return e.GetIndex()
		}
	}
	return 0
}

// contradicts reports whether the leader's entry at a position differs from a committed one. The
// entry is nil if only its position is known.
func contradicts(s *store.Store, at store.Position, entry *raftpb.Entry) bool {
	if at.Index == 0 || at.Index > s.Commit() {
		return false
	}
	term, err := s.Term(at.Index)
	if errors.Is(err, raft.ErrCompacted) {
		return at.Term > s.Newest().Term
	}
	if at.Term != term {
		return true
	}
	// Members that have forgotten a term can use its number again, so compare the content too.
	ours, err := s.Entries(at.Index, at.Index+1, 0)
	if entry == nil || err != nil {
		return false
	}
	return entry.GetType() != ours[0].GetType() || !bytes.Equal(entry.Data, ours[0].Data)
}

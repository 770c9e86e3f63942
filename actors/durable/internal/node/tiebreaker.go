package node

import (
	"go.etcd.io/raft/v3/raftpb"

	"github.com/leasekeeper/lkactor/actors/durable/internal/store"
)

// A tieBreaker prevents split votes. If two members ask for pre-votes at about the same time, Raft
// lets each grant the other's. Both then vote for themselves, and the cluster waits for another
// timeout. That is common when members are far apart, and two in a row outlast a keepalive.
//
// So the member with the lower ID gives way: it ignores the pre-votes that it gets in this round.
// That is safe, because Raft allows for lost messages. The zero value is ready to use.
type tieBreaker struct {
	// These describe this member's latest round of pre-votes.
	term   uint64
	end    store.Position // of its log
	yields bool
}

// sending must be called for each message that this member sends.
func (t *tieBreaker) sending(m *raftpb.Message) {
	if m.GetType() == raftpb.MsgPreVote {
		*t = tieBreaker{term: m.GetTerm(), end: logEndOf(m)}
	}
}

// admit reports whether Raft should get a message from another member.
func (t *tieBreaker) admit(m *raftpb.Message) bool {
	isRival := m.GetType() == raftpb.MsgPreVote && m.GetTerm() == t.term && logEndOf(m).Compare(t.end) >= 0
	if isRival && m.GetFrom() > m.GetTo() {
		t.yields = true
	}
	isGrant := m.GetType() == raftpb.MsgPreVoteResp && !m.GetReject()
	return !isGrant || !t.yields
}

// logEndOf returns the end of the log of a member that asks for a vote.
func logEndOf(m *raftpb.Message) store.Position {
	return store.Position{Term: m.GetLogTerm(), Index: m.GetIndex()}
}

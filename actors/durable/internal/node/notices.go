package node

import (
	"slices"
	"time"

	"go.etcd.io/raft/v3/raftpb"
)

// noticeDelay is the longest time for which a leader holds a notice back.
const noticeDelay = 5 * time.Millisecond

// A notice is an append without entries. After each commit, Raft sends one to every follower, which
// responds. That doubles the messages of a client that makes one request after another, although
// its next entry carries the same commit index. No client waits for a follower to apply an entry,
// so the leader holds notices back, and drops those that another append makes redundant. That is
// safe, because Raft allows for lost and late messages.
//
// A noticeBuffer has the held notices. The zero value is ready to use.
type noticeBuffer struct {
	held []*raftpb.Message // at most one for each follower
	due  <-chan time.Time  // fires when the caller must call take, or nil
}

// holdBack keeps the notices among messages, and returns the other messages.
func (b *noticeBuffer) holdBack(messages []*raftpb.Message) (others []*raftpb.Message) {
	for _, m := range messages {
		isAppend := m.GetType() == raftpb.MsgApp
		if isAppend {
			b.held = slices.DeleteFunc(b.held, func(held *raftpb.Message) bool { return held.GetTo() == m.GetTo() })
		}
		if isAppend && len(m.Entries) == 0 {
			b.held = append(b.held, m)
		} else {
			others = append(others, m)
		}
	}
	// A running timer is never stopped or moved, because that costs about as much as a message.
	if len(b.held) > 0 && b.due == nil {
		b.due = time.After(noticeDelay)
	}
	return others
}

// take empties the buffer, and returns the notices that the caller must send.
func (b *noticeBuffer) take() []*raftpb.Message {
	held := b.held
	*b = noticeBuffer{}
	return held
}

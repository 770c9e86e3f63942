package node

import (
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/raft/v3/raftpb"
)

func TestLowerIDGivesWayForOneRound(t *testing.T) {
	for _, test := range []struct {
		name      string
		rivalLog  uint64 // its last index
		campaigns bool
	}{
		{"equal logs", 1, false},
		{"the rival's log is behind", 0, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			h := newHarness(t)
			for !h.hasSent(raftpb.MsgPreVote) {
				time.Sleep(timeout / electionTicks)
			}
			rival := message(raftpb.MsgPreVote, b, foundingTerm+1)
			rival.LogTerm = new(uint64(foundingTerm))
			rival.Index = &test.rivalLog
			h.deliver(rival)
			h.deliver(message(raftpb.MsgPreVoteResp, b, foundingTerm+1))
			if got := h.hasSent(raftpb.MsgVote); got != test.campaigns {
				t.Errorf("%s: asked for votes: %t, want %t", test.name, got, test.campaigns)
			}

			// The rival has failed.
			h.locked(func() { h.followers = []uint64{c.ID} })
			synctest.Sleep(2 * timeout)
			if h.View().Leader.ID != self.ID {
				t.Errorf("%s: this member has not won the next round", test.name)
			}
		})
	}
}

func TestHigherIDDoesNotGiveWay(t *testing.T) {
	between := func(kind raftpb.MessageType, from, to uint64) *raftpb.Message {
		return &raftpb.Message{Type: &kind, From: &from, To: &to, Term: new(uint64(3))}
	}
	var ties tieBreaker
	ties.sending(between(raftpb.MsgPreVote, c.ID, b.ID))
	ties.admit(between(raftpb.MsgPreVote, b.ID, c.ID))
	if !ties.admit(between(raftpb.MsgPreVoteResp, b.ID, c.ID)) {
		t.Error("both members give way")
	}
}

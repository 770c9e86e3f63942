package node

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/raft/v3/raftpb"
)

// takeAppends returns the appends that the member has sent to a follower, and forgets all messages.
func (h *harness) takeAppends(to uint64) []*raftpb.Message {
	synctest.Wait()
	h.mu.Lock()
	defer h.mu.Unlock()
	isOther := func(m *raftpb.Message) bool { return m.GetType() != raftpb.MsgApp || m.GetTo() != to }
	appends := slices.DeleteFunc(h.sent, isOther)
	h.sent = nil
	return appends
}

func TestOnlyTheLastOfConsecutiveCommitsHasANotice(t *testing.T) {
	for _, follower := range []uint64{b.ID, c.ID} {
		synctest.Test(t, func(t *testing.T) {
			h, view := newLeader(t)
			for range 2 { // the second round needs another timer
				h.takeAppends(follower)
				const proposals = 10
				for range proposals {
					must(t, h.Propose(view.Term, []byte("entry")))
				}
				appends := h.takeAppends(follower)
				isNotice := func(m *raftpb.Message) bool { return len(m.Entries) == 0 }
				if len(appends) != proposals || slices.ContainsFunc(appends, isNotice) {
					t.Fatalf("%d proposals have caused the appends %v", proposals, appends)
				}

				time.Sleep(noticeDelay)
				appends = h.takeAppends(follower)
				if len(appends) != 1 || appends[0].GetCommit() != h.Progress().Committed {
					t.Fatalf("got %v, want one notice of commit %d", appends, h.Progress().Committed)
				}
			}
		})
	}
}

func TestHeartbeatDoesNotReplaceANotice(t *testing.T) {
	var buffer noticeBuffer
	notice := &raftpb.Message{Type: raftpb.MsgApp.Enum(), To: &b.ID}
	heartbeat := &raftpb.Message{Type: raftpb.MsgHeartbeat.Enum(), To: &b.ID}
	others := buffer.holdBack([]*raftpb.Message{notice, heartbeat})
	if held := buffer.take(); !slices.Equal(others, []*raftpb.Message{heartbeat}) || len(held) != 1 {
		t.Errorf("sent %v, and held %v", others, held)
	}
}

func TestLaterMessagesDoNotPostponeANotice(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var buffer noticeBuffer
		began := time.Now()
		buffer.holdBack([]*raftpb.Message{{Type: raftpb.MsgApp.Enum(), To: &b.ID}})
		time.Sleep(noticeDelay / 2)
		buffer.holdBack([]*raftpb.Message{{Type: raftpb.MsgApp.Enum(), To: &c.ID}})
		<-buffer.due
		if held := time.Since(began); held != noticeDelay {
			t.Errorf("the first notice was held for %v, want %v", held, noticeDelay)
		}
	})
}

package node

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/leasekeeper/lkactor/actors/durable/internal/member"
)

// hasSentData reports whether the member has sent an entry with the given data.
func (h *harness) hasSentData(data string) bool {
	synctest.Wait()
	h.mu.Lock()
	defer h.mu.Unlock()
	hasData := func(e *raftpb.Entry) bool { return string(e.Data) == data }
	return slices.ContainsFunc(h.sent, func(m *raftpb.Message) bool { return slices.ContainsFunc(m.Entries, hasData) })
}

// Otherwise a crash of the leader could leave a removed member with the longest log.
func TestLeaderWritesBeforeItSendsOnlyDuringAChange(t *testing.T) {
	for _, changing := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			h, view := newLeader(t)
			h.locked(func() { h.followers = nil })
			if changing {
				go h.ChangeMembers(t.Context(), view, h.Members(), member.Change{Kind: member.Remove, Member: c})
				synctest.Wait()
			}
			h.slowDisk(time.Millisecond)
			go h.Propose(view.Term, []byte("x"))
			if sent := h.hasSentData("x"); sent == changing {
				t.Errorf("changing = %v, and sent before the sync = %v", changing, sent)
			}
			time.Sleep(time.Millisecond)
			if !h.hasSentData("x") {
				t.Errorf("changing = %v, and the entry was not sent after the sync", changing)
			}
		})
	}
}

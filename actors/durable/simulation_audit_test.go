package durable

import (
	"fmt"
	"sync"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/leasekeeper/lkactor/actors/durable/internal/member"
	"github.com/leasekeeper/lkactor/actors/durable/internal/store"
)

// An audit checks Raft's invariants against the messages that members send, and against what they
// still know after a restart. So it notices a broken promise even if no job suffers from it. It is
// safe for concurrent use.
type audit struct {
	trace *trace

	mu        sync.Mutex
	terms     map[uint64]*termRecord
	lastLed   uint64                    // the latest term that has had a leader
	committed map[uint64]committedEntry // by index
	ids       map[string]uint64         // of the members that have a directory, by name
	applied   map[uint64]uint64         // the highest index, by ID
	tables    map[uint64]*member.Table  // one that each member has applied, by ID
	snapshots int                       // the number that were sent
}

// A termRecord is what the members have said in one term. Its maps of members are by ID.
type termRecord struct {
	leader       member.Member
	commit       uint64            // the highest index that the leader has announced as committed
	uncommitted  map[uint64]uint64 // the terms of the leader's entries beyond that, by index
	senders      map[uint64]bool
	votes        map[uint64]uint64
	acknowledged map[uint64]uint64 // the highest index
}

type committedEntry struct {
	term        uint64
	committedIn uint64 // a term whose leader has announced it as committed
}

func newAudit(trace *trace) *audit {
	return &audit{
		trace:     trace,
		terms:     map[uint64]*termRecord{},
		committed: map[uint64]committedEntry{},
		ids:       map[string]uint64{},
		applied:   map[uint64]uint64{},
		tables:    map[uint64]*member.Table{},
	}
}

func (a *audit) String() string {
	a.mu.Lock()
	defer a.mu.Unlock()
	return fmt.Sprintf("%d terms, %d entries, %d snapshots sent", len(a.terms), len(a.committed), a.snapshots)
}

// term returns the record of a term. The caller must hold a.mu.
func (a *audit) term(number uint64) *termRecord {
	if a.terms[number] == nil {
		a.terms[number] = &termRecord{
			uncommitted:  map[uint64]uint64{},
			senders:      map[uint64]bool{},
			votes:        map[uint64]uint64{},
			acknowledged: map[uint64]uint64{},
		}
	}
	return a.terms[number]
}

func (a *audit) recordLeader(term uint64, leader member.Member) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.setLeader(term, leader)
}

// recordIdentity records the ID of a member, or 0 if its directory has been deleted.
func (a *audit) recordIdentity(name string, id uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.ids[name] = id
}

func (a *audit) recordApplied(m member.Member, index uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.applied[m.ID] = max(a.applied[m.ID], index)
}

func (a *audit) recordMembers(m member.Member, table *member.Table) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.tables[m.ID] = table
}

func (a *audit) recordSnapshot(leader member.Member, term uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.snapshots++
	a.setLeader(term, leader)
}

func (a *audit) recordMessage(from member.Member, m *raftpb.Message) {
	if m.GetType() == raftpb.MsgPreVote || m.GetType() == raftpb.MsgPreVoteResp {
		return // these promise nothing, and may name a term that has not begun
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	record := a.term(m.GetTerm())
	record.senders[from.ID] = true
	if m.GetReject() {
		return
	}
	switch m.GetType() {
	case raftpb.MsgVote:
		a.setVote(m.GetTerm(), from, from.ID)
	case raftpb.MsgVoteResp:
		a.setVote(m.GetTerm(), from, m.GetTo())
	case raftpb.MsgAppResp:
		record.acknowledged[from.ID] = max(record.acknowledged[from.ID], m.GetIndex())
	case raftpb.MsgApp:
		a.setLeader(m.GetTerm(), from)
		a.addEntry(m.GetTerm(), store.Position{Term: m.GetLogTerm(), Index: m.GetIndex()})
		for _, e := range m.Entries {
			a.addEntry(m.GetTerm(), store.PositionOf(e))
		}
		a.commit(m.GetTerm(), m.GetCommit())
	case raftpb.MsgHeartbeat:
		a.setLeader(m.GetTerm(), from)
		a.commit(m.GetTerm(), m.GetCommit())
	}
}

// setLeader records the leader of a term. The caller must hold a.mu.
func (a *audit) setLeader(term uint64, leader member.Member) {
	record := a.term(term)
	if record.leader.ID == 0 {
		record.leader = leader
		a.lastLed = max(a.lastLed, term)
		a.trace.eventf("%s leads term %d", leader.Name, term)
	}
	if record.leader.ID != leader.ID {
		a.trace.failf("two leaders: %v and %v lead term %d", record.leader, leader, term)
	}
}

// setVote records a member's vote in a term. The caller must hold a.mu.
func (a *audit) setVote(term uint64, voter member.Member, candidate uint64) {
	votes := a.term(term).votes
	if earlier := votes[voter.ID]; earlier != 0 && earlier != candidate {
		a.trace.failf("two votes: %v has voted for %x and %x in term %d", voter, earlier, candidate, term)
	}
	votes[voter.ID] = candidate
}

// addEntry records an entry in the log of a term's leader. The caller must hold a.mu.
func (a *audit) addEntry(term uint64, at store.Position) {
	known, ok := a.committed[at.Index]
	if ok && known.committedIn <= term && known.term != at.Term {
		a.trace.failf("lost entry: entry %d of term %d was committed, but the leader of term %d has one of term %d",
			at.Index, known.term, term, at.Term)
	}
	a.term(term).uncommitted[at.Index] = at.Term
}

// commit records that the leader of a term has committed its log up to an index. The caller must
// hold a.mu.
func (a *audit) commit(term, upTo uint64) {
	record := a.term(term)
	record.commit = max(record.commit, upTo)
	for index, entryTerm := range record.uncommitted {
		if index > record.commit {
			continue
		}
		delete(record.uncommitted, index)
		known, ok := a.committed[index]
		if !ok {
			a.committed[index] = committedEntry{term: entryTerm, committedIn: term}
		} else if known.term != entryTerm {
			a.trace.failf("lost entry: entry %d was committed with the terms %d and %d", index, known.term, entryTerm)
		}
	}
}

// checkStart checks that a newly opened store holds everything that its member has promised.
func (a *audit) checkStart(name string, s *store.Store, contents *store.Contents) {
	m := member.Member{ID: contents.Identity.ID, Name: name}
	state, _, _ := s.InitialState() // it is in memory
	a.mu.Lock()
	defer a.mu.Unlock()
	if id := a.ids[name]; id != 0 && id != m.ID {
		a.trace.failf("forgotten identity: %v had the ID %x", m, id)
	}
	for _, err := range contents.Ignored {
		a.trace.failf("corrupt snapshot: %v has one, although its disk has corrupted nothing: %v", m, err)
	}
	if table := a.tables[m.ID]; table != nil && precedes(contents.Members, table) {
		a.trace.failf("forgotten change: %v has had the members %v, but starts with %v", m, table, contents.Members)
	}
	promised := a.applied[m.ID] // the log must reach this index
	for term, record := range a.terms {
		if record.senders[m.ID] && state.GetTerm() < term {
			a.trace.failf("forgotten term: %v has sent a message in term %d, but starts in term %d",
				m, term, state.GetTerm())
		}
		if vote := record.votes[m.ID]; vote != 0 && state.GetTerm() == term && state.GetVote() != vote {
			a.trace.failf("forgotten vote: %v has voted for %x in term %d, but starts with a vote for %x",
				m, vote, term, state.GetVote())
		}
		index := record.acknowledged[m.ID]
		if term < a.lastLed {
			index = min(index, record.commit) // a later leader may have overwritten the others
		}
		promised = max(promised, index)
	}

	if end := contents.End().Index; end < promised {
		a.trace.failf("forgotten entry: %v has acknowledged or applied entry %d, but its log ends with entry %d",
			m, promised, end)
	}
	previous := contents.Snapshot.Term
	for _, e := range contents.Entries {
		if e.GetTerm() < previous {
			a.trace.failf("revived entry: %v has entry %d of term %d after one of term %d",
				m, e.GetIndex(), e.GetTerm(), previous)
		}
		previous = e.GetTerm()
		known, ok := a.committed[e.GetIndex()]
		if ok && e.GetIndex() <= state.GetCommit() && e.GetTerm() != known.term {
			a.trace.failf("lost entry: entry %d of term %d was committed, but %v has committed one of term %d",
				e.GetIndex(), known.term, m, e.GetTerm())
		}
	}
}

// precedes reports whether table t lacks an addition, a promotion or a removal that u has.
func precedes(t, u *member.Table) bool {
	for _, m := range u.Members {
		listed, ok := t.Find(m.ID)
		hasChanges := ok && (listed.Voter || !m.Voter)
		if !hasChanges && !t.IsRemoved(m.ID) {
			return true
		}
	}
	return len(t.Removed) < len(u.Removed)
}

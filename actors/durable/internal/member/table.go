package member

import (
	"encoding/json"
	"fmt"
	"slices"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

// A Table lists the members of a cluster. It is part of the replicated state. A Table is immutable,
// so it is safe for concurrent use.
type Table struct {
	// Members has two members of the same name while one replaces the other.
	Members []Member `json:"members"`
	// Removed lists the former members. A member may never learn of its removal, so the others
	// must remember it.
	Removed []Member `json:"removed,omitempty"`
}

// Find returns the member with an ID, and reports whether there is one.
func (t *Table) Find(id uint64) (Member, bool) {
	if i := indexOf(t.Members, id); i >= 0 {
		return t.Members[i], true
	}
	return Member{}, false
}

func indexOf(members []Member, id uint64) int {
	return slices.IndexFunc(members, func(m Member) bool { return m.ID == id })
}

// Select returns the members for which match returns true.
func (t *Table) Select(match func(Member) bool) []Member {
	return slices.DeleteFunc(slices.Clone(t.Members), func(m Member) bool { return !match(m) })
}

// Named returns the members with a name.
func (t *Table) Named(name string) []Member {
	return t.Select(func(m Member) bool { return m.Name == name })
}

// IsRemoved reports whether the member with an ID has been removed.
func (t *Table) IsRemoved(id uint64) bool { return indexOf(t.Removed, id) >= 0 }

// IsRemovedName reports whether only removed members have had a name. A replacement never makes
// that true, because the new member is added before the old one is removed.
func (t *Table) IsRemovedName(name string) bool {
	hasName := func(m Member) bool { return m.Name == name }
	return slices.ContainsFunc(t.Removed, hasName) && !slices.ContainsFunc(t.Members, hasName)
}

// IsOnlyVoter reports whether the member with an ID is a quorum by itself.
func (t *Table) IsOnlyVoter(id uint64) bool {
	self, _ := t.Find(id)
	isOtherVoter := func(m Member) bool { return m.Voter && m.ID != id }
	return self.Voter && !slices.ContainsFunc(t.Members, isOtherVoter)
}

// ConfState returns the table in Raft's form.
func (t *Table) ConfState() *raftpb.ConfState {
	state := new(raftpb.ConfState)
	for _, m := range t.Members {
		if m.Voter {
			state.Voters = append(state.Voters, m.ID)
		} else {
			state.Learners = append(state.Learners, m.ID)
		}
	}
	return raftpb.EnsureConfState(state)
}

// The kinds of [Change].
const (
	AddLearner = raftpb.ConfChangeAddLearnerNode
	Promote    = raftpb.ConfChangeAddNode
	SetAddress = raftpb.ConfChangeUpdateNode
	Remove     = raftpb.ConfChangeRemoveNode
)

// A Change is one step from a table to the next.
type Change struct {
	Kind   raftpb.ConfChangeType
	Member Member
}

// ConfChange returns the change in Raft's form.
func (c Change) ConfChange() *raftpb.ConfChange {
	context, _ := json.Marshal(c.Member) // it has only strings and numbers
	return &raftpb.ConfChange{Type: c.Kind.Enum(), NodeId: new(c.Member.ID), Context: context}
}

// DecodeChange returns the change in a log entry of the type raftpb.EntryConfChange.
func DecodeChange(e *raftpb.Entry) (Change, error) {
	encoded := new(raftpb.ConfChange)
	if err := proto.Unmarshal(e.Data, encoded); err != nil {
		return Change{}, fmt.Errorf("entry %d: %w", e.GetIndex(), err)
	}
	c := Change{Kind: encoded.GetType()}
	if err := json.Unmarshal(encoded.Context, &c.Member); err != nil {
		return Change{}, fmt.Errorf("entry %d: %w", e.GetIndex(), err)
	}
	return c, nil
}

// Apply returns the table after a change, or t itself if the change does not fit. Raft must not see
// such a change: it would demote a voter, bring back a removed member, or panic without voters.
func (t *Table) Apply(c Change) *Table {
	id := c.Member.ID
	i := indexOf(t.Members, id)
	exists := i >= 0
	next := &Table{Members: slices.Clone(t.Members), Removed: slices.Clone(t.Removed)}
	switch {
	case c.Kind == AddLearner && !exists && !t.IsRemoved(id):
		next.Members = append(next.Members, Member{ID: id, Name: c.Member.Name, Address: c.Member.Address})
	case c.Kind == Promote && exists:
		next.Members[i].Voter = true
	case c.Kind == SetAddress && exists:
		next.Members[i].Address = c.Member.Address
	case c.Kind == Remove && exists && !t.IsOnlyVoter(id):
		next.Members = slices.Delete(next.Members, i, i+1)
		next.Removed = append(next.Removed, Member{ID: id, Name: t.Members[i].Name})
	default:
		return t
	}
	return next
}

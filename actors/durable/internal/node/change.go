package node

import (
	"math"
	"slices"

	"go.etcd.io/raft/v3/raftpb"
)

// When one of two voters is removed, it may be the only one to learn that the removal has
// committed. It then no longer campaigns, and the other still needs its vote, which it would refuse
// forever if its own log were longer. Two rules prevent that while a change is pending:
//
//   - A new leader, which may be the member that is being removed, appends nothing after Raft's own
//     first entry. Committing the change then proves that the other voter has its whole log.
//   - Once the change is in its store, a leader writes before it sends. A crash then cannot leave
//     its log shorter than that of a follower that knows of the commit.

// changeIsPending reports whether the store has a change of members that has not been applied.
func (l *loop) changeIsPending() bool {
	s := l.config.Store
	last, _ := s.LastIndex() // it is in memory
	if last <= l.applied.Index {
		return false
	}
	entries, _ := s.Entries(l.applied.Index+1, last+1, math.MaxUint64) // only applied ones are compacted
	return slices.ContainsFunc(entries, isChange)
}

func isChange(e *raftpb.Entry) bool { return e.GetType() == raftpb.EntryConfChange }

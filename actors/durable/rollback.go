package durable

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/hashicorp/raft"
)

// Raft assumes that a leader has every committed entry, and overwrites whatever differs from the
// leader's log. If a majority was started from old copies of their directories, the assumption is
// false, and the remaining members hold the only evidence. They stop and keep their logs.

// appliedKey is where the log store keeps the index of the last applied entry across a restart.
const appliedKey = "LastApplied"

// rollbackKey is where the log store keeps the index at which this member has noticed a rollback.
const rollbackKey = "RollbackAt"

// committedIndex returns the index of the last entry that this member knows to be committed.
func (j *Journal) committedIndex() uint64 { return max(j.raft.AppliedIndex(), j.stored.committed) }

// storeApplied records the last applied entry, which Raft forgets. Raft must have stopped. After a
// crash or a failure to write, storedState.readLog infers all but the last of the applied commands.
func (j *Journal) storeApplied() {
	if j.options.Cluster == nil || !j.hasJoined() || j.store.Err() != nil {
		return
	}
	if index := j.committedIndex(); index > j.stored.committed {
		_ = j.store.SetUint64([]byte(appliedKey), index)
	}
}

// checkRollback returns an error if an RPC shows that the leader lacks an applied entry.
func (j *Journal) checkRollback(rpc raft.RPC) error {
	select {
	case <-j.joined:
	case <-j.ctx.Done():
		return errStopped
	}
	// Read the term after the index, so that it is at least the term in which the index committed.
	// Only a leader of that term or a later one must have the entry.
	committed := j.committedIndex()
	term := j.raft.CurrentTerm()

	switch req := rpc.Command.(type) {
	case *raft.InstallSnapshotRequest:
		if req.Term >= term && j.contradicts(Position{req.LastLogTerm, req.LastLogIndex}, nil, committed) {
			return j.recordRollback(req.LastLogIndex)
		}
	case *raft.AppendEntriesRequest:
		if req.Term < term {
			return nil
		}
		if j.contradicts(Position{req.PrevLogTerm, req.PrevLogEntry}, nil, committed) {
			return j.recordRollback(req.PrevLogEntry)
		}
		for _, l := range req.Entries {
			if j.contradicts(Position{l.Term, l.Index}, l, committed) {
				return j.recordRollback(l.Index)
			}
		}
	}
	return nil
}

// contradicts reports whether the leader's entry at a position differs from a committed one. The
// entry is nil if only its position is known.
func (j *Journal) contradicts(at Position, entry *raft.Log, committed uint64) bool {
	if at.Index == 0 || at.Index > committed {
		return false
	}
	var ours raft.Log
	err := j.log.GetLog(at.Index, &ours)
	// The log may have uncommitted entries that a snapshot from the leader has made obsolete.
	snapshot := j.snapshots.newest.Load()
	switch {
	case at.Index < snapshot.Index:
		return at.Term > snapshot.Term
	case at.Index == snapshot.Index:
		return at.Term != snapshot.Term
	case err != nil:
		return false // Raft fails to read it too
	}
	// Members that have forgotten a term can use its number again, so compare the content too.
	differs := entry != nil && (entry.Type != ours.Type || !bytes.Equal(entry.Data, ours.Data))
	return differs || at.Term != ours.Term
}

// recordRollback keeps this member from joining its cluster again, and returns the reason. A
// supervisor restarts the member, and the leader would eventually send it a snapshot that is too
// new to compare, which would erase the evidence.
func (j *Journal) recordRollback(index uint64) error {
	err := j.store.SetUint64([]byte(rollbackKey), index)
	return errors.Join(j.rollbackError(index), err)
}

// earlierRollback returns an error if this member has noticed a rollback before its last restart.
func (j *Journal) earlierRollback() error {
	index, err := j.store.GetUint64([]byte(rollbackKey))
	if err != nil || index == 0 {
		return err
	}
	return j.rollbackError(index)
}

func (j *Journal) rollbackError(index uint64) error {
	return fmt.Errorf("the leader's log differs at entry %d, which this member has applied: other members were "+
		"rolled back to old copies of their directories, and tokens may have repeated; keep %s, stop all jobs and "+
		"members, and then use 'lkactor backup --data' and 'lkactor restore'", index, j.dir)
}

package store

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/google/uuid"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/leasekeeper/lkactor/actors/durable/internal/member"
)

// This file reads a data directory into memory, and checks its snapshots and log against each
// other. It writes nothing, so a corrupt directory stays as it was found.

// Contents is what a data directory holds. All of it has been verified.
type Contents struct {
	// Identity has the ID 0 if the directory is new.
	Identity member.Identity
	// Snapshot is the newest intact snapshot. Its Index is 0 if there is none.
	Snapshot Snapshot
	// Entries continue the snapshot. The last ones may not be committed.
	Entries []*raftpb.Entry
	// Members is the table of members after the entries that are known to be committed.
	Members *member.Table
	// Ignored says what is wrong with each corrupt snapshot. The log makes up for them.
	Ignored []error
	// Rollback is the evidence of a rollback that forbids this member to start, or nil. See
	// [Store.RecordRollback].
	Rollback error

	state *raftpb.HardState
	log   *scan
}

// End returns the position of the last entry.
func (c *Contents) End() Position {
	if n := len(c.Entries); n > 0 {
		return PositionOf(c.Entries[n-1])
	}
	return c.Snapshot.Position
}

// HasCluster reports whether the member belongs to its cluster for good.
func (c *Contents) HasCluster() bool {
	// A list of several founders is tentative until the first snapshot has been written from it.
	isFinal := c.Identity.Cluster != uuid.Nil && len(c.Identity.Founders) <= 1
	return isFinal || c.state.GetTerm() > 0
}

// IsAlone reports whether the member is a cluster by itself.
func (c *Contents) IsAlone() bool {
	members := c.Members.Members
	if c.Snapshot.Index == 0 {
		members = c.Identity.Founders
	}
	return len(members) == 1 && members[0].ID == c.Identity.ID
}

// Inspect reads a stopped member's directory without changing it, and calls f. No member can start
// on the directory until f returns.
func Inspect(dir string, f func(*Contents) error) error {
	if _, err := os.Stat(filepath.Join(dir, IdentityFile)); err != nil {
		return fmt.Errorf("not a data directory: %w", err)
	}
	if _, err := readIdentity(dir); err != nil {
		return err // before a lock file appears in a directory of another format
	}
	lock, err := lockDir(dir, true)
	if err != nil {
		return err
	}
	defer lock.Close()
	id, err := readIdentity(dir)
	if err != nil {
		return err
	}
	c, err := readContents(dir, id)
	if err != nil {
		return err
	}
	return f(c)
}

// readContents reads and verifies a directory, which the caller must have locked.
func readContents(dir string, id member.Identity) (c *Contents, err error) {
	c = &Contents{Identity: id}
	c.log, err = scanLog(filepath.Join(dir, LogDir))
	if err != nil {
		return nil, err
	}
	m, err := readMark(filepath.Join(dir, MarkFile))
	if err != nil {
		return nil, err
	}
	if err := c.readSnapshots(filepath.Join(dir, SnapshotDir)); err != nil {
		return nil, err
	}

	c.Entries, err = c.log.entriesAfter(c.Snapshot.Position)
	if err != nil {
		// If there is a corrupt snapshot, it is the cause.
		return nil, cmp.Or(errors.Join(c.Ignored...), corrupt(filepath.Join(dir, SnapshotDir), err))
	}
	c.state = c.log.state
	if err := m.check(c); err != nil {
		return nil, corrupt(filepath.Join(dir, LogDir), err)
	}
	if err := c.recoverState(); err != nil {
		return nil, corrupt(filepath.Join(dir, LogDir), err)
	}

	reason, err := os.ReadFile(filepath.Join(dir, rollbackFile))
	if err == nil {
		c.Rollback = errors.New(string(reason))
	} else if !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	return c, nil
}

// readSnapshots verifies all snapshots, and selects the newest intact one.
func (c *Contents) readSnapshots(dir string) error {
	c.Snapshot.Members = new(member.Table)
	paths, err := listSnapshots(dir)
	if err != nil {
		return err
	}
	for _, path := range slices.Backward(paths) {
		s, err := verifySnapshot(path)
		switch {
		case errors.Is(err, ErrCorrupt):
			c.Ignored = append(c.Ignored, err)
		case err != nil:
			return err
		case s.Index > c.Snapshot.Index:
			c.Snapshot = s
		}
	}
	return nil
}

// recoverState raises the term and the commit index to what the snapshot and the entries prove, and
// sets c.Members. The stored state can lag: it is written after the entries, and is not synced if
// only its commit index has changed.
func (c *Contents) recoverState() error {
	end := c.End()
	term := c.state.GetTerm()
	vote := c.state.GetVote()
	if end.Term > term {
		term = end.Term
		vote = 0 // the write was interrupted, so no vote in that term was sent
	}
	commit := max(c.state.GetCommit(), c.Snapshot.Index)
	if commit > end.Index {
		return fmt.Errorf("entry %d is committed, but the log ends with entry %d", commit, end.Index)
	}

	changes := slices.DeleteFunc(slices.Clone(c.Entries), func(e *raftpb.Entry) bool {
		return e.GetType() != raftpb.EntryConfChange
	})
	// A leader proposes a change only after the previous one has committed. A member that was two
	// changes behind could be elected by a quorum that does not overlap the current one.
	if n := len(changes); n >= 2 {
		commit = max(commit, changes[n-2].GetIndex())
	}
	c.state = hardState(term, vote, commit)

	c.Members = c.Snapshot.Members
	for _, e := range changes {
		change, err := member.DecodeChange(e)
		if err != nil {
			return err
		}
		if e.GetIndex() <= commit {
			c.Members = c.Members.Apply(change)
		}
	}
	return nil
}

func hardState(term, vote, commit uint64) *raftpb.HardState {
	return &raftpb.HardState{Term: &term, Vote: &vote, Commit: &commit}
}

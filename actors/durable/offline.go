package durable

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/leasekeeper/lkactor/actors/durable/internal/disk"
	"github.com/leasekeeper/lkactor/sequencer/machine"
)

// A Position is the end of a member's log. Of two members, the one with the higher Term is more up
// to date; Index breaks a tie.
type Position struct{ Term, Index uint64 }

// compare returns a positive number if p is more up to date than other, and 0 if they are equal.
func (p Position) compare(other Position) int {
	return cmp.Or(cmp.Compare(p.Term, other.Term), cmp.Compare(p.Index, other.Index))
}

// Verify checks a stopped member's data directory without changing it. It reads every snapshot and
// log entry, and applies the log, except for the entries in skip. The error matches [ErrCorrupt]
// or [ErrInUse], or names the entry that cannot be applied.
func Verify(dir string, skip []Skip) (end Position, err error) {
	defer wrap(&err, "verify %s", dir)
	m, err := openStopped(dir)
	if err != nil {
		return end, err
	}
	defer m.log.Close()
	if err := m.log.Verify(); err != nil {
		return end, withRecoveryHint(err)
	}
	if err := m.verifySnapshots(); err != nil {
		return end, withRecoveryHint(err)
	}
	_, end, err = m.replay(skip)
	return end, withRecoveryHint(err)
}

// BackupDir is like [Journal.Backup] for a stopped member's data directory, which it does not
// change. It needs no quorum. The backup reflects every entry that this member has stored, except
// those in skip: it may lack acknowledged requests, and include unacknowledged ones.
func BackupDir(ctx context.Context, dir string, skip []Skip, out io.Writer) (err error) {
	defer wrap(&err, "back up %s", dir)
	m, err := openStopped(dir)
	if err != nil {
		return err
	}
	defer m.log.Close()
	state, end, err := m.replay(skip)
	if err != nil {
		return err
	}
	if end.Index == 0 {
		return errors.New("this member has never joined a cluster; back up another one")
	}
	return writeBackup(ctx, out, state.Snapshot())
}

// A stoppedMember is a data directory that is open for reading.
type stoppedMember struct {
	dir       string
	self      memberIdentity
	log       *disk.Store
	snapshots []storedSnapshot // newest first
}

// openStopped opens a directory. No member can start on it until the caller closes the log.
func openStopped(dir string) (*stoppedMember, error) {
	if _, err := os.Stat(filepath.Join(dir, identityFile)); err != nil {
		return nil, fmt.Errorf("not a data directory: %w", err)
	}
	self, err := readIdentity(dir)
	if err != nil {
		return nil, withRecoveryHint(err)
	}
	log, err := disk.OpenReadOnly(filepath.Join(dir, logFile))
	if err != nil {
		return nil, withRecoveryHint(err)
	}
	snapshots, err := listSnapshots(dir)
	if err != nil {
		return nil, errors.Join(err, log.Close())
	}
	return &stoppedMember{dir: dir, self: *self, log: log, snapshots: snapshots}, nil
}

func (m *stoppedMember) verifySnapshots() error {
	for _, s := range m.snapshots {
		if _, err := s.load(); err != nil {
			return err
		}
	}
	return checkNewestSnapshot(m.dir, m.self, m.snapshots, m.log)
}

// replay applies the log to the newest intact snapshot.
func (m *stoppedMember) replay(skip []Skip) (state *machine.Machine, end Position, err error) {
	state = machine.NewLive()
	for _, s := range m.snapshots {
		state, err = s.load()
		if err == nil {
			end = s.Position
			break
		}
	}
	if err != nil {
		return nil, end, err
	}

	last, _ := m.log.LastIndex() // the store keeps its bounds in memory
	for end.Index < last {
		var l raft.Log
		err := m.log.GetLog(end.Index+1, &l)
		if errors.Is(err, raft.ErrLogNotFound) {
			return nil, end, fmt.Errorf("%w: entry %d is missing", ErrCorrupt, end.Index+1)
		}
		if err != nil {
			return nil, end, err
		}
		id := skipFor(&l)
		if l.Type == raft.LogCommand && !slices.Contains(skip, id) {
			if err := replayEntry(state, &l); err != nil && err != errStaleTerm {
				return nil, end, fmt.Errorf("%v: %w", id, err)
			}
		}
		end = Position{l.Term, l.Index}
	}
	return state, end, nil
}

// replayEntry applies an entry as a follower would.
func replayEntry(state *machine.Machine, l *raft.Log) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("panic: %v", p)
		}
	}()

	entry, err := decodeEntry(l, nil)
	if err != nil {
		return err
	}
	p := entry.GetProposal()
	if p == nil {
		return nil
	}
	if applied := state.Stats().Applied; p.Applied != applied {
		return fmt.Errorf("%w: it follows command %d, but the state is at command %d", ErrCorrupt, p.Applied, applied)
	}
	for _, cmd := range p.Commands {
		resp := state.Apply(cmd)
		if resp != nil && cmd.GetRequest() == nil {
			return resp.GetError()
		}
	}
	return nil
}

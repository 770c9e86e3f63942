package durable

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc64"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/hashicorp/raft"

	"github.com/leasekeeper/lkactor/actors/durable/internal/disk"
	"github.com/leasekeeper/lkactor/sequencer/machine"
)

// A Position is the end of a member's log. Of two members, the one with the higher Term is more up
// to date; Index breaks a tie.
type Position struct{ Term, Index uint64 }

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
	if err := cmp.Or(m.log.Verify(), m.verifySnapshots()); err != nil {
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

// A stoppedMember is a data directory that is open for reading. It does not use Raft's snapshot
// store, which needs a writable disk and hides snapshots with corrupt metadata.
type stoppedMember struct {
	log       *disk.Store
	snapshots []storedSnapshot // newest first
}

// A storedSnapshot is the content of a metaFile.
type storedSnapshot struct {
	Position
	CRC []byte // of the stateFile

	dir string
	err error // from reading the metaFile
}

// openStopped opens a directory. No member can start on it until the caller closes the log.
func openStopped(dir string) (*stoppedMember, error) {
	if _, err := os.Stat(filepath.Join(dir, identityFile)); err != nil {
		return nil, fmt.Errorf("not a data directory: %w", err)
	}
	if _, err := readIdentity(dir); err != nil {
		return nil, err
	}
	log, err := disk.OpenReadOnly(filepath.Join(dir, logFile))
	if err != nil {
		return nil, withRecoveryHint(err)
	}
	entries, err := os.ReadDir(filepath.Join(dir, snapshotDir))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, errors.Join(err, log.Close())
	}
	m := &stoppedMember{log: log}
	for _, e := range entries {
		if e.IsDir() && !strings.HasSuffix(e.Name(), tmpSuffix) {
			s := storedSnapshot{dir: filepath.Join(dir, snapshotDir, e.Name())}
			meta, err := os.ReadFile(filepath.Join(s.dir, metaFile))
			s.err = cmp.Or(err, json.Unmarshal(meta, &s))
			m.snapshots = append(m.snapshots, s)
		}
	}
	slices.SortFunc(m.snapshots, func(a, b storedSnapshot) int { return cmp.Compare(b.Index, a.Index) })
	return m, nil
}

func (m *stoppedMember) verifySnapshots() error {
	for _, s := range m.snapshots {
		if _, err := s.load(); err != nil {
			return err
		}
	}
	return nil
}

func (s storedSnapshot) load() (state *machine.Machine, err error) {
	file, err := os.Open(filepath.Join(s.dir, stateFile))
	if err == nil {
		defer file.Close()
		hash := crc64.New(crc64.MakeTable(crc64.ECMA))
		if _, state, err = readSnapshot(io.TeeReader(file, hash), 0); err == nil && !bytes.Equal(hash.Sum(nil), s.CRC) {
			err = errors.New("wrong checksum")
		}
	}
	if err = cmp.Or(s.err, err); err != nil {
		return nil, fmt.Errorf("%s: %w: %w", s.dir, ErrCorrupt, err)
	}
	return state, nil
}

// replay applies the log to the newest intact snapshot.
func (m *stoppedMember) replay(skip []Skip) (state *machine.Machine, end Position, err error) {
	state = machine.NewLive()
	for _, s := range m.snapshots {
		if state, err = s.load(); err == nil {
			end = s.Position
			break
		}
	}
	if err != nil {
		return nil, end, err
	}
	for last, _ := m.log.LastIndex(); end.Index < last; {
		var l raft.Log
		if err := m.log.GetLog(end.Index+1, &l); errors.Is(err, raft.ErrLogNotFound) {
			return nil, end, fmt.Errorf("%w: entry %d is missing", ErrCorrupt, end.Index+1)
		} else if err != nil {
			return nil, end, err
		}
		if id := skipFor(&l); l.Type == raft.LogCommand && !slices.Contains(skip, id) {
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
	p := entry.GetProposal()
	if p == nil {
		return err
	}
	if applied := state.Stats().Applied; p.Applied != applied {
		return fmt.Errorf("%w: it follows command %d, but the state is at command %d", ErrCorrupt, p.Applied, applied)
	}
	for _, cmd := range p.Commands {
		if resp := state.Apply(cmd); resp != nil && cmd.GetRequest() == nil {
			return resp.GetError()
		}
	}
	return nil
}

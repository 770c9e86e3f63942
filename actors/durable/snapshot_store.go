package durable

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"sync/atomic"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/leasekeeper/lkactor/actors/durable/internal/files"
)

const (
	// retainedSnapshots is the number of snapshots on disk. If the newest is corrupt, a member
	// starts from the previous one and the entries that follow it.
	retainedSnapshots = 2
	// tmpSuffix is what Raft appends to a snapshot's name while writing it.
	tmpSuffix = ".tmp"
)

// A snapshotStore adds checksums, private file modes, incremental syncs and log retention to Raft's
// store.
type snapshotStore struct {
	*raft.FileSnapshotStore
	journal  *Journal
	lastSize atomic.Int64             // bytes in the last snapshot that this process wrote
	newest   atomic.Pointer[Position] // of the newest intact snapshot, or zero; never nil
}

func newSnapshotStore(j *Journal, logger hclog.Logger) (*snapshotStore, error) {
	dir := filepath.Join(j.dir, snapshotDir)
	if err := files.MakeDir(dir); err != nil {
		return nil, err
	}
	unfinished, _ := fs.Glob(os.DirFS(dir), "*"+tmpSuffix) // left by a crash
	for _, name := range unfinished {
		if err := os.RemoveAll(filepath.Join(dir, name)); err != nil {
			return nil, err
		}
	}
	store, err := raft.NewFileSnapshotStoreWithLogger(j.dir, retainedSnapshots, logger)
	s := &snapshotStore{FileSnapshotStore: store, journal: j}
	s.newest.Store(new(Position))
	return s, err
}

// setNewest records a snapshot's position, unless a later one is known.
func (s *snapshotStore) setNewest(p Position) {
	for {
		known := s.newest.Load()
		if known.Index >= p.Index {
			return
		}
		if s.newest.CompareAndSwap(known, &p) {
			return
		}
	}
}

// List implements raft.SnapshotStore. It omits snapshots whose metadata is corrupt.
func (s *snapshotStore) List() ([]*raft.SnapshotMeta, error) {
	snapshots, err := listSnapshots(s.journal.dir)
	var intact []*raft.SnapshotMeta
	for _, stored := range snapshots {
		if stored.err == nil {
			intact = append(intact, &stored.meta.SnapshotMeta)
		}
	}
	return intact, err
}

// removeCorrupt deletes the snapshots whose metadata is corrupt. Raft would never delete them, or
// would retain them instead of intact ones.
func (s *snapshotStore) removeCorrupt() error {
	snapshots, err := listSnapshots(s.journal.dir)
	for _, stored := range snapshots {
		if stored.err != nil {
			removeErr := os.RemoveAll(stored.dir)
			err = errors.Join(err, removeErr)
		}
	}
	return err
}

// interval returns how many bytes the log may grow before the next snapshot. It scales with the
// state, so that snapshots do not dominate the disk traffic.
func (s *snapshotStore) interval() int {
	if override := s.journal.options.snapshotBytes; override != 0 {
		return override
	}
	scaled := max(s.lastSize.Load()/2, minSnapshotBytes)
	return int(min(scaled, maxSnapshotBytes))
}

// Create implements raft.SnapshotStore. It retains the entries that follow the previous snapshot.
func (s *snapshotStore) Create(version raft.SnapshotVersion, index, term uint64,
	config raft.Configuration, configIndex uint64, t raft.Transport,
) (raft.SnapshotSink, error) {
	if err := s.journal.checkNotMoved(); err != nil {
		return nil, err
	}
	previous, err := s.List()
	if err != nil {
		return nil, err
	}
	if len(previous) == 0 {
		s.journal.store.Keep(1)
	} else {
		s.journal.store.Keep(previous[0].Index + 1)
	}

	sink, err := s.FileSnapshotStore.Create(version, index, term, config, configIndex, t)
	if err != nil {
		return nil, err
	}
	dir := filepath.Join(s.journal.dir, snapshotDir, sink.ID()+tmpSuffix)
	if err := makePrivate(dir); err != nil {
		cancelErr := sink.Cancel()
		return nil, errors.Join(err, cancelErr)
	}
	file, err := os.Open(filepath.Join(dir, stateFile))
	if err != nil {
		cancelErr := sink.Cancel()
		return nil, errors.Join(err, cancelErr)
	}
	return &syncingSink{
		SnapshotSink: sink,
		store:        s,
		position:     Position{Term: term, Index: index},
		out:          files.SyncWriter{W: sink, File: file},
	}, nil
}

// makePrivate restricts the modes of a snapshot's directory and files.
func makePrivate(dir string) error {
	dirErr := os.Chmod(dir, files.DirMode)
	stateErr := os.Chmod(filepath.Join(dir, stateFile), files.FileMode)
	metaErr := os.Chmod(filepath.Join(dir, metaFile), files.FileMode)
	return errors.Join(dirErr, stateErr, metaErr)
}

// A syncingSink syncs a snapshot as it is written.
type syncingSink struct {
	raft.SnapshotSink
	store    *snapshotStore
	position Position
	out      files.SyncWriter
}

func (s *syncingSink) Write(b []byte) (int, error) { return s.out.Write(b) }

func (s *syncingSink) Close() error {
	s.store.lastSize.Store(s.out.Written)
	if err := s.store.removeCorrupt(); err != nil {
		cancelErr := s.Cancel()
		return errors.Join(err, cancelErr)
	}
	// Close our descriptor first, because Windows cannot rename a directory with an open file.
	fileErr := s.out.File.Close()
	sinkErr := s.SnapshotSink.Close()
	if err := errors.Join(fileErr, sinkErr); err != nil {
		return err
	}
	s.store.setNewest(s.position)
	return addMetaChecksum(filepath.Join(s.store.journal.dir, snapshotDir, s.ID()))
}

func (s *syncingSink) Cancel() error {
	sinkErr := s.SnapshotSink.Cancel()
	fileErr := s.out.File.Close()
	return errors.Join(sinkErr, fileErr)
}

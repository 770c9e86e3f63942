package store

import (
	"errors"
	"os"
	"path/filepath"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/fileutil"
	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.etcd.io/etcd/server/v3/storage/wal/walpb"
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/leasekeeper/lkactor/actors/durable/internal/files"
)

// This file writes Raft's log with etcd's write-ahead log library. That library can take corruption
// for an interrupted write and silently drop entries. So each synced write is followed by an update
// of the mark; see mark.go.

// segmentBytes is the size of a log file. Two are allocated in advance, so etcd's default would
// make an empty directory take 128 MB.
const segmentBytes = 4 << 20

// The library has only this global setting. It does not affect which files can be read.
func init() { wal.SegmentSizeBytes = segmentBytes }

// ConfigureLog is called with each log that is opened for writing. Only tests replace it, because
// the library's syncs do not go through files.Sync.
var ConfigureLog = func(string, *wal.WAL) {}

// A logWriter appends to etcd's log, and keeps the mark in step with it.
type logWriter struct {
	wal      *wal.WAL
	markFile *os.File
	mark     mark // as last written
	disk     func(write func() error) error
	// markChanged holds a value if the mark has been written since it was last synced.
	markChanged chan struct{}
}

// createLog creates an empty log and its mark in a data directory, unless it has a log.
func createLog(dir string) error {
	path := filepath.Join(dir, LogDir)
	if wal.Exist(path) {
		return nil
	}
	if err := files.Replace(filepath.Join(dir, MarkFile), mark{}.encode()); err != nil {
		return err
	}
	w, err := wal.Create(nil, path, nil)
	if err != nil {
		return err
	}
	ConfigureLog(path, w)
	if err := closeWAL(w); err != nil {
		return err
	}
	return files.SyncDir(path)
}

// openLog opens the log of a data directory, and completes or undoes what a crash has interrupted.
func openLog(dir string, c *Contents, disk func(func() error) error) (_ *logWriter, err error) {
	l := &logWriter{disk: disk, markChanged: make(chan struct{}, 1)}
	l.markFile, err = os.OpenFile(filepath.Join(dir, MarkFile), os.O_WRONLY, 0)
	if err != nil {
		return nil, err
	}
	l.wal, err = openWAL(filepath.Join(dir, LogDir), c.log)
	if err != nil {
		return nil, errors.Join(err, l.markFile.Close())
	}
	if err := l.resume(c); err != nil {
		return nil, errors.Join(err, l.close(false))
	}
	return l, nil
}

// openWAL drops the torn end of a verified log, if any, and opens it for writing.
func openWAL(dir string, verified *scan) (*wal.WAL, error) {
	// A process that crashed may not have synced the name of the last file.
	if err := files.SyncDir(dir); err != nil {
		return nil, err
	}
	if verified.torn {
		if err := os.Truncate(verified.tail, verified.tailSize); err != nil {
			return nil, err
		}
	}
	start := &walpb.Snapshot{Term: &verified.recorded.Term, Index: &verified.recorded.Index}
	w, err := wal.Open(nil, dir, start)
	// A child process shares the library's file locks between its fork and its exec.
	deadline := time.Now().Add(lockTimeout)
	for errors.Is(err, fileutil.ErrLocked) && time.Now().Before(deadline) {
		time.Sleep(time.Millisecond)
		w, err = wal.Open(nil, dir, start)
	}
	if err != nil {
		return nil, err
	}
	ConfigureLog(dir, w)
	// The library accepts no writes until it has read to the end.
	if _, _, _, err := w.ReadAll(); err != nil {
		return nil, errors.Join(err, closeWAL(w))
	}
	return w, nil
}

// resume makes c durable, since a process that crashed may have left it only in the page cache.
func (l *logWriter) resume(c *Contents) error {
	// The snapshot's record is missing after a crash. Even if it is not, only the record tells the
	// library the last index of a log without entries, after which it names its next file.
	if c.Snapshot.Index > 0 {
		if err := l.recordSnapshot(c.Snapshot); err != nil {
			return err
		}
	}
	// The library repeats the state at the start of each file, but only if it has saved one itself.
	if err := l.wal.Save(c.state, nil); err != nil {
		return err
	}
	if err := l.sync(); err != nil {
		return err
	}
	return l.setMark(mark{Term: c.state.GetTerm(), Vote: c.state.GetVote(), Last: c.End()})
}

// save appends entries and a state, either of which may be empty. It syncs them unless only the
// commit index has changed. If entries overwrite others, the caller must have called lowerMark.
func (l *logWriter) save(state *raftpb.HardState, entries []*raftpb.Entry) error {
	next := l.mark
	if !raft.IsEmptyHardState(state) {
		next.Term = state.GetTerm()
		next.Vote = state.GetVote()
	}
	if len(entries) > 0 {
		next.Last = PositionOf(entries[len(entries)-1])
	}
	if next == l.mark {
		return l.wal.Save(state, nil)
	}
	write := func() error { return l.wal.Save(state, entries) }
	if err := l.disk(write); err != nil {
		return err
	}
	return l.setMark(next)
}

func (l *logWriter) sync() error { return l.disk(l.wal.Sync) }

// recordSnapshot appends and syncs the record of a snapshot, whose file must be durable.
func (l *logWriter) recordSnapshot(s Snapshot) error {
	record := &walpb.Snapshot{Term: &s.Term, Index: &s.Index, ConfState: s.Members.ConfState()}
	return l.disk(func() error { return l.wal.SaveSnapshot(record) })
}

func (l *logWriter) setMark(m mark) error {
	if _, err := l.markFile.WriteAt(m.encode(), 0); err != nil {
		return err
	}
	l.mark = m
	wake(l.markChanged)
	return nil
}

// moveMark sets the last entry in the mark.
func (l *logWriter) moveMark(last Position) error {
	return l.setMark(mark{Term: l.mark.Term, Vote: l.mark.Vote, Last: last})
}

// lowerMark durably moves the mark back to the last entry that is about to survive.
func (l *logWriter) lowerMark(last Position) error {
	if err := l.moveMark(last); err != nil {
		return err
	}
	return files.Sync(l.markFile)
}

// close closes the files. It syncs them first if sync is set.
func (l *logWriter) close(sync bool) error {
	var syncErr error
	if sync {
		syncErr = files.Sync(l.markFile)
	} else {
		l.wal.SetUnsafeNoFsync()
	}
	return errors.Join(syncErr, closeWAL(l.wal), l.markFile.Close())
}

// closeWAL closes a log and unlocks its files, even if it returns an error.
func closeWAL(w *wal.WAL) error {
	err := w.Close()
	if err != nil {
		// The library keeps its files open if its last write or sync fails. It has dropped its
		// buffer by then, so a second call without a sync gets past both.
		w.SetUnsafeNoFsync()
		_ = w.Close()
	}
	return err
}

// wake signals a goroutine without waiting for it.
func wake(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

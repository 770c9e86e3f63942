package store

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/leasekeeper/lkactor/actors/durable/internal/files"
)

// This file has a store's background work. It deletes old snapshots and log files, notices if the
// directory is moved, and syncs the mark.

// markSyncInterval is how long the mark may stay unsynced. A power cut hides corruption of the
// entries that were written in that time.
const markSyncInterval = time.Second

// moveCheckInterval is how long a member may go on after its directory was moved or deleted.
const moveCheckInterval = time.Second

// A janitor does the work on a directory for which no request has to wait. It has one goroutine.
type janitor struct {
	dir         string
	markFile    *os.File
	markChanged <-chan struct{}
	retention   chan retention // holds the latest one that has not been carried out
}

// A retention names the two snapshots to keep, by index. They may be the same.
type retention struct{ previous, newest uint64 }

// retain makes the janitor delete what r does not need. It must not be called concurrently.
func (j *janitor) retain(r retention) {
	select {
	case <-j.retention:
	default:
	}
	j.retention <- r
}

// run works until ctx is done or something fails.
func (j *janitor) run(ctx context.Context) (err error) {
	// Only one of these is set. While a sync is due, further writes need not wake this goroutine.
	markChanged := j.markChanged
	var syncDue <-chan time.Time
	moveCheck := time.NewTicker(moveCheckInterval)
	defer moveCheck.Stop()
	for err == nil {
		select {
		case <-markChanged:
			markChanged = nil
			syncDue = time.After(markSyncInterval)
		case <-syncDue:
			markChanged = j.markChanged
			syncDue = nil
			err = j.syncMark()
		case <-moveCheck.C:
			err = j.checkNotMoved()
		case r := <-j.retention:
			err = j.prune(r)
		case <-ctx.Done():
			return j.finish()
		}
	}
	return err
}

// syncMark syncs the mark, which covers every change that has been signaled so far.
func (j *janitor) syncMark() error {
	select {
	case <-j.markChanged:
	default:
	}
	return files.Sync(j.markFile)
}

// finish carries out the last retention, if there is one.
func (j *janitor) finish() error {
	select {
	case r := <-j.retention:
		return j.prune(r)
	default:
		return nil
	}
}

// checkNotMoved returns an error if the directory has been moved, replaced or emptied, in which case
// the mark's path no longer names the open file. It is safe for concurrent use.
func (j *janitor) checkNotMoved() error {
	opened, err := j.markFile.Stat()
	if err != nil {
		return err
	}
	return j.checkSameFile(j.markFile.Name(), opened)
}

// checkSameFile returns an error unless path still names a file that is open.
func (j *janitor) checkSameFile(path string, opened fs.FileInfo) error {
	named, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) || (err == nil && !os.SameFile(named, opened)) {
		return fmt.Errorf("%s was %w; put it back only if it has stayed on its file system and no server has served "+
			"in its place, and otherwise replace this member or restore a backup, because a single server repeats "+
			"tokens if it starts on an old directory, and forgets its locks on an empty one", j.dir, ErrMoved)
	}
	return err
}

// prune deletes the snapshots and the log files that r does not need.
func (j *janitor) prune(r retention) error {
	if err := j.checkNotMoved(); err != nil {
		return err
	}

	snapshotDir := filepath.Join(j.dir, SnapshotDir)
	snapshots, err := listSnapshots(snapshotDir)
	if err != nil {
		return err
	}
	for _, path := range snapshots {
		if path < snapshotPath(snapshotDir, r.newest) && path != snapshotPath(snapshotDir, r.previous) {
			// Windows refuses while the file is being sent. The next prune tries again.
			_ = os.Remove(path)
		}
	}

	logDir := filepath.Join(j.dir, LogDir)
	segments, err := listSegments(logDir)
	if err != nil {
		return err
	}
	for len(segments) > 1 && segments[1].first <= r.previous {
		if err := os.Remove(segments[0].path); err != nil {
			return err
		}
		// If a power cut undid only the earlier of two deletions, the log would have a gap.
		if err := files.SyncDir(logDir); err != nil {
			return err
		}
		segments = segments[1:]
	}
	return nil
}

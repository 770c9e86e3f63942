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

// markSyncInterval is how long the mark may stay unsynced. A power cut hides corruption of the
// entries that were written in that time.
const markSyncInterval = time.Second

// A janitor does the work on a directory for which no request has to wait. It has one goroutine.
type janitor struct {
	dir         string
	dirInfo     fs.FileInfo // of dir when it was opened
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
	var syncDue <-chan time.Time
	for err == nil {
		select {
		case <-j.markChanged:
			if syncDue == nil {
				syncDue = time.After(markSyncInterval)
			}
		case <-syncDue:
			syncDue = nil
			err = errors.Join(j.markFile.Sync(), j.checkNotMoved())
		case r := <-j.retention:
			err = j.prune(r)
		case <-ctx.Done():
			return j.finish()
		}
	}
	return err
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

// checkNotMoved returns an error if j.dir no longer names the directory that was opened. It is safe
// for concurrent use.
func (j *janitor) checkNotMoved() error {
	info, err := os.Stat(j.dir)
	if errors.Is(err, fs.ErrNotExist) || (err == nil && !os.SameFile(info, j.dirInfo)) {
		return fmt.Errorf("%s was moved or deleted while it was in use; put it back, or restore a backup", j.dir)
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

package store

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/gofrs/flock"
	"go.etcd.io/etcd/client/pkg/v3/fileutil"

	"github.com/leasekeeper/lkactor/actors/durable/internal/files"
)

const (
	// lockTimeout is how long to wait for another process to release a lock.
	lockTimeout    = time.Second
	lockRetryDelay = 5 * time.Millisecond
)

// A dirLock keeps other processes out of a data directory. It locks the directory itself, because
// the lock file can be deleted or replaced under a running member. It also locks that file, because
// some file systems cannot lock a directory.
type dirLock struct{ dir, file *flock.Flock }

// lockDir locks a directory. Any number of readers can share the lock.
func lockDir(dir string, readOnly bool) (*dirLock, error) {
	l := &dirLock{
		dir:  flock.New(dir, flock.SetFlag(os.O_RDONLY)),
		file: flock.New(filepath.Join(dir, lockFile), flock.SetPermissions(files.FileMode)),
	}
	for deadline := time.Now().Add(lockTimeout); time.Now().Before(deadline); time.Sleep(lockRetryDelay) {
		locked, err := l.try(readOnly)
		if locked {
			return l, nil
		}
		if err := errors.Join(err, l.Close()); err != nil {
			return nil, err
		}
	}
	if pid, _ := os.ReadFile(filepath.Join(dir, pidFile)); len(pid) > 0 {
		return nil, fmt.Errorf("%s: %w (process %s)", dir, ErrInUse, pid)
	}
	return nil, fmt.Errorf("%s: %w", dir, ErrInUse)
}

// try takes the lock without waiting, and reports whether it has succeeded.
func (l *dirLock) try(readOnly bool) (bool, error) {
	try := (*flock.Flock).TryLock
	if readOnly {
		try = (*flock.Flock).TryRLock
	}
	if locked, err := try(l.dir); !locked && err == nil {
		return false, nil
	}
	// Only its log reveals a member that has not locked the directory and has lost its lock file.
	if logIsOpen(l.dir.Path()) {
		return false, nil
	}
	return try(l.file)
}

func (l *dirLock) Close() error { return errors.Join(l.file.Close(), l.dir.Close()) }

// logIsOpen reports whether a member has locked any file of the log. The last file is not enough,
// because the library briefly unlocks each new one.
func logIsOpen(dir string) bool {
	segments, _ := listSegments(filepath.Join(dir, LogDir)) // reading the log reports any error
	return slices.ContainsFunc(segments, func(s segment) bool {
		file, err := fileutil.TryLockFile(s.path, os.O_WRONLY, 0)
		if err == nil {
			_ = file.Close()
		}
		return errors.Is(err, fileutil.ErrLocked)
	})
}

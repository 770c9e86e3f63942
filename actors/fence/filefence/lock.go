package filefence

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"runtime"
	"slices"
	"syscall"
	"time"

	"github.com/gofrs/flock"

	"github.com/leasekeeper/lkactor/actors/fence"
)

// supportedSystems have flock(2). Package flock emulates it elsewhere, but Windows lacks the
// durable renames that publishing also needs, and the others are untested.
var supportedSystems = []string{"android", "darwin", "dragonfly", "freebsd", "ios", "linux", "netbsd", "openbsd"}

// Bounds of the polling interval for a lock file. The lock is polled because a blocking flock
// cannot be canceled.
const (
	minPollInterval = time.Millisecond
	maxPollInterval = 20 * time.Millisecond
)

// lockTimeout limits the wait for a lock file. A process normally holds the lock only for a few
// renames and syncs, but a frozen process holds it indefinitely. The waiter must then give up: if
// it broke the lock, the token check and the write would no longer be atomic (P2).
const lockTimeout = 30 * time.Second

// lock creates the file at path if necessary and locks it until the result is closed or the process
// exits. It waits until ctx is done, and returns fence.ErrConflict after lockTimeout.
func lock(ctx context.Context, path string) (*flock.Flock, error) {
	deadline := time.Now().Add(lockTimeout)
	for wait := minPollInterval; ; wait = min(2*wait, maxPollInterval) {
		l, ok, err := tryLock(path)
		if ok || err != nil {
			return l, err
		}
		if time.Now().After(deadline) {
			return nil, fmt.Errorf("%w: %s is still locked after %v; resume or kill the process that holds it "+
				"(see lslocks or lsof), and try again", fence.ErrConflict, path, lockTimeout)
		}
		select {
		case <-time.After(wait):
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// tryLock is like lock but reports false instead of waiting.
func tryLock(path string) (l *flock.Flock, ok bool, err error) {
	if !slices.Contains(supportedSystems, runtime.GOOS) {
		return nil, false, &fs.PathError{Op: "flock", Path: path, Err: errors.ErrUnsupported}
	}
	// Jobs of several users may publish to one root, and each opens the file for writing.
	l = flock.New(path, flock.SetFlag(os.O_RDWR|os.O_CREATE), flock.SetPermissions(createMode(path, 0o666)))
	ok, err = l.TryLock()
	for errors.Is(err, syscall.EINTR) { // package flock does not retry after a signal
		ok, err = l.TryLock()
	}
	if err == nil {
		return l, ok, nil
	}
	// A failure to open the file already names it, but a failure to lock it is a bare errno.
	if _, hasPath := errors.AsType[*fs.PathError](err); !hasPath {
		err = &fs.PathError{Op: "flock", Path: path, Err: err}
	}
	return nil, false, err
}

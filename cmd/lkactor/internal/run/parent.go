//go:build unix

package run

import (
	"context"
	"errors"
	"os"
	"os/signal"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// This file makes "lkactor acquire" give up when its parent process ends. Many CI systems cancel a
// step by killing only its shell. An acquire that outlived its shell would get locks that no later
// step uses or releases.

const parentCheckInterval = 100 * time.Millisecond

var (
	originalParent  = os.Getppid()
	orphanedAtStart = wasAdoptedBy(originalParent)
)

// wasAdoptedBy reports whether parent is known not to have started this process, whose real parent
// must then have ended while the program was loading. A process stays in the Unix session of its
// real parent unless it leads a new one.
func wasAdoptedBy(parent int) bool {
	own, _ := unix.Getsid(0) // cannot fail for the calling process
	parents, err := unix.Getsid(parent)
	return err == nil && own != parents && own != os.Getpid()
}

var errOrphaned = errors.New("gave up the locks, because the parent process has ended; " +
	"to let acquire outlive it, use nohup")

// orphaned reports whether the parent process has ended, and this one is not meant to outlive it.
// An ignored SIGHUP, as under nohup, shows that it is meant to.
func orphaned() bool {
	parentEnded := orphanedAtStart || os.Getppid() != originalParent
	return parentEnded && !signal.Ignored(syscall.SIGHUP)
}

// cancelWhenOrphaned returns a context that is canceled soon after orphaned becomes true.
func cancelWhenOrphaned(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	go func() {
		defer cancel()
		for !orphaned() {
			select {
			case <-time.After(parentCheckInterval):
			case <-ctx.Done():
				return
			}
		}
	}()
	return ctx, cancel
}

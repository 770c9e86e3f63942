//go:build unix

package run

import (
	"context"
	"errors"
	"os"
	"os/signal"
	"syscall"
	"time"
)

// Many CI systems cancel a step by killing only its shell. An acquire that outlived its shell would
// get locks that no later step uses or releases.

const parentCheckInterval = 100 * time.Millisecond

// originalParent is read as early as possible, because an earlier death of the parent goes
// unnoticed.
var originalParent = os.Getppid()

var errOrphaned = errors.New("gave up the locks, because the parent process has ended; " +
	"to let acquire outlive it, use nohup")

// orphaned reports whether the parent process has ended, and this one is not meant to outlive it.
func orphaned() bool { return os.Getppid() != originalParent && !signal.Ignored(syscall.SIGHUP) }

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

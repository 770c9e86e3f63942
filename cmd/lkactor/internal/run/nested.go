//go:build unix

package run

import (
	"context"
	"errors"
	"slices"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// checkParents returns an error if an enclosing run or acquire holds one of several requested locks
// in a conflicting mode. The client would notice that only after waiting for the earlier locks.
func (f *lockFlags) checkParents(ctx context.Context, c *client.Client) error {
	if len(f.locks) == 1 {
		return nil
	}
	for _, id := range parentSessions() {
		session, err := c.GetSession(ctx, id)
		if errors.Is(err, client.ErrSessionNotFound) || errors.Is(err, client.ErrPermissionDenied) {
			continue // it has ended, or belongs to another cluster or user
		}
		if err != nil {
			return err
		}
		for _, l := range session.Leases {
			compatible := l.Mode == pb.Mode_MODE_SHARED && f.isShared()
			if slices.Contains(f.locks, l.Lock) && !compatible {
				return nestedError(l.Lock)
			}
		}
	}
	return nil
}

func nestedError(lock string) error {
	return cli.Exitf(cli.ExitUsage, "%q is held by a parent 'lkactor run' or 'lkactor acquire', so waiting for it "+
		"could deadlock\nLocks are not reentrant. Run the nested command directly: it is already under the lock.", lock)
}

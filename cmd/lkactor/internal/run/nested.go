//go:build unix

package run

import (
	"context"
	"errors"
	"os"
	"slices"
	"strings"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// sessionsVariable lists the session IDs of all enclosing runs, separated by spaces.
const sessionsVariable = "LKACTOR_SESSIONS"

// enclosingLocks returns the requested locks that an enclosing run holds in a compatible mode. It
// returns an error if an enclosing run holds a requested lock in a conflicting mode.
//
// The caller must not queue for the returned locks. The enclosing run is waiting for this process,
// so queuing could cause a deadlock that the service cannot detect.
func (r *runFlags) enclosingLocks(ctx context.Context, c *client.Client) (locks []string, err error) {
	for id := range strings.FieldsSeq(os.Getenv(sessionsVariable)) {
		session, err := c.GetSession(ctx, id)
		// The session may belong to another cluster or user.
		if err != nil && !errors.Is(err, client.ErrSessionNotFound) && !errors.Is(err, client.ErrPermissionDenied) {
			return nil, err
		}
		for _, l := range session.GetLeases() {
			if !slices.Contains(r.locks, l.Lock) {
				continue
			}
			if l.Mode != pb.Mode_MODE_SHARED || !r.shared && r.limit == 0 {
				return nil, nestedError(l.Lock)
			}
			locks = append(locks, l.Lock)
		}
	}
	return locks, nil
}

func nestedError(lock string) error {
	return cli.Exitf(cli.ExitUsage, "%q is held by a parent 'lkactor run', so waiting for it could deadlock\n"+
		"Locks are not reentrant. Run the nested command directly: it is already under the lock.", lock)
}

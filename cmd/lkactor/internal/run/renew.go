//go:build unix

package run

import (
	"context"
	"fmt"
	"os"
	"slices"

	"github.com/spf13/cobra"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

func newRenew() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "renew",
		Short: "Extend the locks of 'lkactor acquire'",
		Long: `Keep all the locks that this shell has acquired and not released, each for
another --ttl, as given to 'lkactor acquire'. The exit code is 79 if a lease has
ended or was revoked. Stop working then, and run 'lkactor release' to pass on
what is left.`,
		Example: `  . ./lease.env && lkactor renew`,
	}
	return sessionCommand(cmd, renew)
}

func renew(ctx context.Context, c *client.Client, sh shell) ([]*pb.Lease, error) {
	for {
		ids := sh.sessions()
		leases, err := renewSessions(ctx, c, ids)
		if cli.ExitCode(err) != cli.ExitLost {
			return leases, err
		}
		// If renew runs in the background, the shell may have released a session meanwhile.
		unlock := sh.lockNotes(ctx)
		sh = callingShell()
		unlock()
		if slices.Equal(sh.sessions(), ids) {
			return nil, err
		}
	}
}

func renewSessions(ctx context.Context, c *client.Client, ids []string) ([]*pb.Lease, error) {
	// A job that has to stop must not extend its remaining locks, so check them all first.
	var sessions []detachedSession
	for _, id := range ids {
		s, leases, err := findSession(ctx, c, id)
		if err == nil {
			err = s.check(leases)
		}
		if cli.ExitCode(err) == cli.ExitLost && id != os.Getenv(sessionVariable) {
			return nil, fmt.Errorf("an earlier 'lkactor acquire' of this shell: %w", err)
		}
		if err != nil {
			return nil, err
		}
		sessions = append(sessions, s)
	}
	var all []*pb.Lease
	for _, s := range sessions {
		leases, err := s.renew(ctx, c, 0)
		if err != nil {
			return nil, err
		}
		all = append(all, leases...)
	}
	return all, nil
}

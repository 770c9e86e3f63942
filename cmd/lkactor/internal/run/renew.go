//go:build unix

package run

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

func newRenew() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "renew",
		Short: "Extend the locks of 'lkactor acquire'",
		Long: `Keep the locks of the session in LKACTOR_SESSION for another --ttl, as given to
'lkactor acquire'. The exit code is 79 if a lease has ended or was revoked. Stop
working then, and run 'lkactor release' to pass on what is left.`,
		Example: `  . ./lease.env && lkactor renew`,
	}
	return sessionCommand(cmd, renew)
}

func renew(ctx context.Context, c *client.Client, s detachedSession, leases []*pb.Lease) ([]*pb.Lease, error) {
	// A job that has to stop must not extend its remaining locks.
	if err := s.check(leases); err != nil {
		return nil, err
	}
	return s.renew(ctx, c, 0)
}

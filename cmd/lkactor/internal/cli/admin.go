package cli

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/unsupported"
	"github.com/leasekeeper/lkactor/sequencer/pb/pbconnect"
)

// adminTimeout limits a backup or a cluster action.
const adminTimeout = 10 * time.Minute

// An AdminConn is an AdminService client for a member that can reach the leader.
type AdminConn = pbconnect.AdminServiceClient

// AdminCommand adds the connection flags to cmd and sets its RunE. The command connects, and then
// calls run inside client.Client.Admin.
func AdminCommand(cmd *cobra.Command, run func(context.Context, AdminConn, []string) error) *cobra.Command {
	return connectedCommand(cmd, adminTimeout, func(ctx context.Context, c *client.Client, args []string) error {
		return unsupported.Admin(ctx, c, func(ctx context.Context, admin AdminConn) error {
			return run(ctx, admin, args)
		})
	})
}

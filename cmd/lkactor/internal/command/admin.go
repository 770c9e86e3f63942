package command

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/leasekeeper/lkactor/sequencer/pb/pbconnect"
)

// adminTimeout limits a backup or a cluster action.
const adminTimeout = 10 * time.Minute

// An adminConn is an AdminService client for a member that can reach the leader.
type adminConn = pbconnect.AdminServiceClient

// adminCommand adds the connection flags to cmd and sets its RunE. The command connects, and then
// calls run inside client.Client.Admin.
func adminCommand(cmd *cobra.Command, run func(context.Context, adminConn, []string) error) *cobra.Command {
	var conn connection
	conn.addFlags(cmd.Flags())
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		c, err := conn.dial(cmd.Context())
		if err != nil {
			return err
		}
		defer c.Close()
		ctx, cancel := context.WithTimeout(cmd.Context(), adminTimeout)
		defer cancel()
		return serviceError(c.Admin(ctx, func(ctx context.Context, admin adminConn) error { return run(ctx, admin, args) }))
	}
	return cmd
}

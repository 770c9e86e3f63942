package cli

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/leasekeeper/lkactor/actors/plumbing/transport"
	"github.com/leasekeeper/lkactor/sequencer/pb/pbconnect"
)

// adminTimeout limits a backup or a cluster action.
const adminTimeout = 10 * time.Minute

// An AdminConn is an AdminService client for a member that can reach the leader.
type AdminConn = pbconnect.AdminServiceClient

// AdminCommand adds the connection flags to cmd and sets its RunE. The command connects, and then
// calls run inside [transport.Client.Admin].
func AdminCommand(cmd *cobra.Command, run func(context.Context, AdminConn, []string) error) *cobra.Command {
	var conn Connection
	conn.AddFlags(cmd.Flags())
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		c, err := Reach(cmd.Context(), &conn, transport.Dialer{}.Dial)
		if err != nil {
			return err
		}
		defer c.Close()
		ctx, cancel := context.WithTimeout(cmd.Context(), adminTimeout)
		defer cancel()
		err = c.Admin(ctx, func(ctx context.Context, admin AdminConn) error { return run(ctx, admin, args) })
		return ServiceError(err)
	}
	return cmd
}

//go:build unix

package run

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

func newRelease() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "release",
		Short: "Release the locks of 'lkactor acquire'",
		Long: `End the session in LKACTOR_SESSION, which passes its locks on. The exit code is
79 if a lease had ended or was revoked, so the work may have been unprotected.
That includes a session that an earlier 'lkactor release' has ended.`,
		Example: `  . ./lease.env && lkactor release`,
	}
	run := sessionCommand(cmd, release).RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		// Finish even if the pipeline is canceled during this step, because no later step would
		// release the locks. A second SIGINT or SIGTERM still terminates the process.
		cmd.SetContext(context.WithoutCancel(cmd.Context()))
		signal.Ignore(syscall.SIGHUP)
		err := run(cmd, args)
		if err == nil || cli.ExitCode(err) == cli.ExitLost {
			removeLeaseFile(os.Getenv(sessionVariable))
		}
		return err
	}
	return cmd
}

func release(ctx context.Context, c *client.Client, s detachedSession, _ []*pb.Lease) ([]*pb.Lease, error) {
	req := &pb.CloseSessionRequest{SessionId: s.id}
	result, err := c.Do(ctx, &pb.Request{Op: &pb.Request_CloseSession{CloseSession: req}})
	if err != nil {
		return nil, fmt.Errorf("close session %q: %w", s.id, err)
	}
	resp := result.GetCloseSession()
	if !resp.Closed {
		return nil, sessionError(s.id, client.ErrSessionNotFound)
	}
	return resp.Leases, s.check(resp.Leases)
}

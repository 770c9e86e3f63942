//go:build unix

package run

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/leasekeeper/lkactor/actors/admin"
	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// A detachedSession is a session that lkactor acquire has left open.
type detachedSession struct {
	id        string
	lockCount int
}

// sessionCommand makes cmd call act for the calling shell. act returns the state of its leases.
func sessionCommand(
	cmd *cobra.Command, act func(context.Context, *client.Client, shell) ([]*pb.Lease, error),
) *cobra.Command {
	asJSON := cmd.Flags().Bool("json", false, "print each lease as a line of JSON")
	cmd.Args = cobra.NoArgs
	cmd.PreRunE = func(*cobra.Command, []string) error {
		return checkSessionID(os.Getenv(sessionVariable))
	}
	return cli.ClientCommand(cmd, func(ctx context.Context, c *client.Client, _ []string) error {
		leases, err := act(ctx, c, callingShell())
		if err != nil || !*asJSON {
			return err
		}
		for _, l := range leases {
			if err := cli.WriteJSON(cmd.OutOrStdout(), l); err != nil {
				return err
			}
		}
		return nil
	})
}

// findSession returns a session and its leases. It refuses any session that lkactor acquire did not
// open, because a running job may depend on it.
func findSession(ctx context.Context, c *client.Client, id string) (detachedSession, []*pb.Lease, error) {
	state, err := admin.New(c).GetSession(ctx, id)
	if err != nil {
		return detachedSession{}, nil, sessionError(id, err)
	}
	count, err := strconv.Atoi(state.Info.Metadata[cli.LockCountKey])
	if err != nil {
		return detachedSession{}, nil, cli.Exitf(cli.ExitUsage, "%s names the session %s, which 'lkactor acquire' "+
			"did not open\nTo stop another job, use 'lkactor revoke'.", sessionVariable, cli.SessionLabel(state.Info))
	}
	return detachedSession{id: id, lockCount: count}, state.Leases, nil
}

func checkSessionID(id string) error {
	if id == "" {
		return cli.Exitf(cli.ExitUsage, "%s is not set\nSource the output of 'lkactor acquire' first, as in "+
			"'. ./lease.env'. A job of 'lkactor run' needs no renew or release. They act on all locks of a session, "+
			"so run them outside 'lkactor select'.", sessionVariable)
	}
	if !pb.IsSessionID(id) {
		return cli.Exitf(cli.ExitUsage, "%s is %.100q, which is not a session ID\n"+
			"Set it as 'lkactor acquire' printed it.", sessionVariable, id)
	}
	return nil
}

// sessionError adds an exit code and advice to the failure of a call for a session.
func sessionError(id string, err error) error {
	if errors.Is(err, client.ErrSessionNotFound) {
		return cli.Exitf(cli.ExitLost, "the locks are not held: session %s has expired, was released or was ended by "+
			"an operator\nIf you acquired them from another service, check --server.", id)
	}
	return err
}

// check returns an error unless the session has all its leases and none is revoked.
func (s detachedSession) check(leases []*pb.Lease) error {
	if missing := s.lockCount - len(leases); missing > 0 {
		return cli.Exitf(cli.ExitLost, "lease lost: the session no longer holds %d of its %d locks, "+
			"as after 'lkactor revoke --force'", missing, s.lockCount)
	}
	for _, l := range leases {
		if l.Revoked {
			return cli.Exitf(cli.ExitLost, "lease lost: an operator or a restore has revoked %q, token %d",
				l.Lock, l.Token)
		}
	}
	return nil
}

// renew extends the session by its TTL, which it first raises to ttl if that is longer, and checks
// its leases.
func (s detachedSession) renew(ctx context.Context, c *client.Client, ttl time.Duration) ([]*pb.Lease, error) {
	req := &pb.KeepAliveRequest{SessionId: s.id}
	if ttl != 0 {
		req.Ttl = durationpb.New(ttl)
	}
	resp, err := c.Do(ctx, &pb.Request{Op: &pb.Request_KeepAlive{KeepAlive: req}})
	if err != nil {
		return nil, sessionError(s.id, fmt.Errorf("extend session %q: %w", s.id, err))
	}
	leases := resp.GetKeepAlive().GetLeases()
	return leases, s.check(leases)
}

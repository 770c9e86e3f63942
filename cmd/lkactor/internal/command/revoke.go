package command

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/spf13/cobra"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/escape"
	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

const forceWarning = "Its job may still be running: make sure that it stops."

func newRevoke() *cobra.Command {
	var session string
	var force bool
	cmd := &cobra.Command{
		Use:   "revoke {LOCK | --session SESSION [LOCK]}",
		Short: "Revoke the leases of a lock or a session",
		Long: `Revoke the leases of a lock. A revoked lease cannot be extended, and the lock
passes on once its holder has stopped. With --force it passes on at once, even
from a minimum hold: jobs may overlap, and only fencing protects the data.

With --session and no LOCK, cancel the session's queued request and revoke all
its leases. With --force, also end the session.`,
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) > 1 || session == "" && (len(args) == 0 || cmd.Flags().Changed("session")) {
				return errors.New("revoke requires one lock, a non-empty --session, or both")
			}
			return nil
		},
	}
	cmd.Flags().StringVar(&session, "session", "", "ID or name of the `SESSION` to revoke from")
	cmd.Flags().BoolVar(&force, "force", false, "do not wait for the holder to stop")
	return clientCommand(cmd, func(ctx context.Context, c *client.Client, args []string) error {
		if len(args) == 0 {
			return revokeSession(ctx, c, cmd.OutOrStdout(), session, force)
		}
		return revokeLock(ctx, c, cmd.OutOrStdout(), args[0], session, force)
	})
}

// revokeLock revokes a lock's leases. If session is not empty, it selects them by ID or name.
func revokeLock(ctx context.Context, c *client.Client, out io.Writer, name, session string, force bool) error {
	lock, err := c.GetLock(ctx, name)
	if err != nil {
		return err
	}
	selected := func(s *pb.SessionInfo) bool { return session == "" || matchesSession(s, session) }
	if hold := lock.MinHold; hold != nil && selected(hold.Session) {
		if !force {
			return fmt.Errorf("%q is %s; use --force to clear it", name, formatMinHold(hold))
		}
		if _, err := c.Revoke(ctx, name, lease.Token(hold.Token), true); err != nil {
			return err
		}
		fmt.Fprintf(out, "Cleared the minimum hold on %s.\n", escape.Terminal(name))
		return nil
	}
	skipped := int(lock.HolderCount) - len(lock.Holders)
	holders := slices.DeleteFunc(lock.Holders, func(h *pb.Holder) bool { return !selected(h.Session) })
	for _, h := range holders {
		revoked, err := c.Revoke(ctx, name, lease.Token(h.Lease.Token), force)
		if err != nil {
			return err
		}
		note := forceWarning
		if !force {
			note = fmt.Sprintf("The lease ends within %v.", rounded(revoked.GetRemaining()))
		}
		fmt.Fprintf(out, "Revoked %s from %s. %s\n", escape.Terminal(name), sessionLabel(h.Session), note)
	}
	switch {
	case skipped > 0:
		return fmt.Errorf("%q has %d more holders than can be listed; repeat the command later", name, skipped)
	case len(holders) > 0:
		return nil
	case session != "":
		return fmt.Errorf("session %q does not hold %q", session, name)
	}
	return fmt.Errorf("%q is not held", name)
}

func revokeSession(ctx context.Context, c *client.Client, out io.Writer, idOrName string, force bool) error {
	sessions, err := findSessions(ctx, c, idOrName, true)
	switch {
	case err != nil:
		return err
	case len(sessions) == 0:
		return fmt.Errorf("session %q not found", idOrName)
	case len(sessions) > 1:
		return fmt.Errorf("%d sessions are named %q; use an ID from 'lkactor locks'", len(sessions), idOrName)
	}
	info := sessions[0].Info
	leases, err := c.RevokeSession(ctx, info.Id, force)
	if err != nil && !errors.Is(err, client.ErrSessionNotFound) { // a retry finds it ended
		return err
	}
	if force {
		fmt.Fprintf(out, "Ended session %s. %s\n", sessionLabel(info), forceWarning)
		return nil
	}
	fmt.Fprintf(out, "Revoked session %s.\n", sessionLabel(info))
	for _, l := range leases {
		fmt.Fprintf(out, "Its lease on %s ends within %v.\n", escape.Terminal(l.Lock), rounded(l.Remaining))
	}
	return nil
}

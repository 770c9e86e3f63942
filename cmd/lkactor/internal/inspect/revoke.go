package inspect

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/escape"
	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

const forceWarning = "Its job may still be running: make sure that it stops."

// NewRevoke returns the command "lkactor revoke".
func NewRevoke() *cobra.Command {
	var session string
	var force bool
	cmd := &cobra.Command{
		Use:   "revoke {LOCK | --session SESSION [LOCK]}",
		Short: "Revoke the leases of a lock or a session",
		Long: `Revoke the leases of a lock. A revoked lease cannot be extended, and the lock
passes on once its holder has stopped. With --force it passes on at once, even
from a minimum hold: jobs may overlap, and only fencing protects the data.

With --session and no LOCK, cancel the session's queued request and revoke all
its leases. With --force, also end the session. With both --session and LOCK,
revoke only that session's lease on the lock.`,
		Example: `  lkactor revoke exports/daily
  lkactor revoke --force --session nightly-report`,
		Args: func(cmd *cobra.Command, args []string) error {
			noTarget := len(args) == 0 && session == ""
			emptySession := cmd.Flags().Changed("session") && session == ""
			if len(args) > 1 || noTarget || emptySession {
				return errors.New("revoke requires one lock, a non-empty --session, or both")
			}
			return nil
		},
	}
	cmd.Flags().StringVar(&session, "session", "", "ID or name of the `SESSION` to revoke from")
	cmd.Flags().BoolVar(&force, "force", false, "do not wait for the holder to stop")
	out := cli.NewReporter(cmd)
	return cli.ClientCommand(cmd, func(ctx context.Context, c *client.Client, args []string) error {
		if len(args) == 0 {
			return revokeSession(ctx, c, out, session, force)
		}
		return revokeLock(ctx, c, out, args[0], session, force)
	})
}

// revokeLock revokes a lock's leases. If session is not empty, it revokes only the leases of the
// sessions with that ID or name.
func revokeLock(ctx context.Context, c *client.Client, out *cli.Reporter, name, session string, force bool) error {
	lock, err := c.GetLock(ctx, name)
	if err != nil {
		return err
	}
	selected := func(s *pb.SessionInfo) bool { return session == "" || matchesSession(s, session) }
	if hold := lock.MinHold; hold != nil && selected(hold.Session) {
		if !force {
			return fmt.Errorf("%q is %s; use --force to clear it", name, cli.FormatMinHold(hold))
		}
		if _, err := c.Revoke(ctx, name, lease.Token(hold.Token), true); err != nil {
			return err
		}
		return out.Print(revocation(hold.Session, name, hold.Token, nil),
			"Cleared the minimum hold on %s.", escape.Terminal(name))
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
			note = fmt.Sprintf("The lease ends within %v.", cli.Rounded(revoked.GetRemaining()))
		}
		if !force && h.Session.Metadata[cli.LockCountKey] != "" {
			note += " Nothing stops the work of 'lkactor acquire'; once it has stopped, --force passes the lock on."
		}
		_ = out.Print(revocation(h.Session, name, h.Lease.Token, revoked), // Run reports a failed write
			"Revoked %s from %s. %s", escape.Terminal(name), cli.HolderLabel(h.Session), note)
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

func revokeSession(ctx context.Context, c *client.Client, out *cli.Reporter, idOrName string, force bool) error {
	sessions, err := findSessions(ctx, c, idOrName, true)
	switch {
	case err != nil:
		return err
	case len(sessions) == 0:
		return fmt.Errorf("session %q not found", idOrName)
	case len(sessions) > 1:
		return fmt.Errorf("%d sessions are named %q; use an ID from 'lkactor sessions'", len(sessions), idOrName)
	}

	info := sessions[0].Info
	leases, err := c.RevokeSession(ctx, info.Id, force)
	// If a forced revocation was retried, the first attempt may already have ended the session.
	if err != nil && !errors.Is(err, client.ErrSessionNotFound) {
		return err
	}

	text := fmt.Sprintf("Revoked session %s.", cli.HolderLabel(info))
	if force {
		text = fmt.Sprintf("Ended session %s. %s", cli.HolderLabel(info), forceWarning)
	}
	remaining := make([]cli.APIJSON, len(leases))
	for i, l := range leases {
		remaining[i] = cli.APIJSON{Message: l}
		text += fmt.Sprintf("\nIts lease on %s ends within %v.", escape.Terminal(l.Lock), cli.Rounded(l.Remaining))
	}
	return out.Print(cli.Fields{"session": cli.APIJSON{Message: info}, "leases": remaining}, "%s", text)
}

// revocation describes a revoked lease for --json. The lease is nil if it has ended.
func revocation(s *pb.SessionInfo, lock string, token int64, l *pb.Lease) cli.Fields {
	return cli.Fields{
		"session": cli.APIJSON{Message: s},
		"lock":    lock,
		"token":   fmt.Sprint(token),
		"lease":   cli.APIJSON{Message: l},
	}
}

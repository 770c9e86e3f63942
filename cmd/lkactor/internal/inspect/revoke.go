package inspect

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/escape"
	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

const (
	forceWarning = "Its job may still be running: make sure that it stops."
	inexactForce = "--force requires a token or a session ID, so that it cannot end a healthy successor."
)

// revokeFlags are the flags of "lkactor revoke". An unset session or token selects every lease.
type revokeFlags struct {
	session string // an ID or a name
	token   int64
	force   bool
}

func (f revokeFlags) selects(b *blocker) bool {
	matchesToken := f.token == 0 || f.token == b.token()
	return matchesToken && (f.session == "" || matchesSession(b.session(), f.session))
}

// identifies reports whether the flags, which select b, could not also select its successor.
func (f revokeFlags) identifies(b *blocker) bool {
	return f.token != 0 || f.session == b.session().GetId()
}

// NewRevoke returns the command "lkactor revoke".
func NewRevoke() *cobra.Command {
	var flags revokeFlags
	cmd := &cobra.Command{
		Use:   "revoke {[--token TOKEN] LOCK | --session SESSION [LOCK]}",
		Short: "Revoke the leases of a lock or a session",
		Long: `Revoke the leases of a lock. A revoked lease cannot be extended, and the lock
passes on once its holder has stopped. With --force it passes on at once, even
from a minimum hold: jobs may overlap, and only fencing protects the data.

With --token, revoke only the lease that you saw in 'lkactor locks' or 'why'.
If that has ended, the command fails and leaves the next holder alone. --force
requires a token or a session ID; without one, it prints the command to run.

With --session and no LOCK, cancel the session's queued request and revoke all
its leases. With --force, also end the session; a waiting job then queues again.
With both --session and LOCK, revoke only that session's lease on the lock.`,
		Example: `  lkactor revoke --token 41 exports/daily
  lkactor revoke --force --token 41 exports/daily
  lkactor revoke --session nightly-report`,
		Args: func(cmd *cobra.Command, args []string) error {
			noTarget := len(args) == 0 && flags.session == ""
			emptySession := cmd.Flags().Changed("session") && flags.session == ""
			if len(args) > 1 || noTarget || emptySession {
				return errors.New("revoke requires one lock, a non-empty --session, or both")
			}
			if cmd.Flags().Changed("token") && (flags.token <= 0 || len(args) == 0) {
				return errors.New("--token requires a positive number and a lock")
			}
			return nil
		},
	}
	cmd.Flags().Int64Var(&flags.token, "token", 0, "`TOKEN` of the lease or minimum hold to revoke")
	cmd.Flags().StringVar(&flags.session, "session", "", "ID or name of the `SESSION` to revoke from")
	cmd.Flags().BoolVar(&flags.force, "force", false, "do not wait for the holder to stop")
	out := cli.NewReporter(cmd)
	return cli.ClientCommand(cmd, func(ctx context.Context, c *client.Client, args []string) error {
		if len(args) == 0 {
			return revokeSession(ctx, c, out, flags.session, flags.force)
		}
		return revokeLock(ctx, c, out, args[0], flags)
	})
}

// revokeLock revokes the leases or the minimum hold of a lock that the flags select.
func revokeLock(ctx context.Context, c *client.Client, out *cli.Reporter, name string, flags revokeFlags) error {
	lock, err := c.GetLock(ctx, name)
	if err != nil {
		return err
	}
	var targets []*blocker
	if lock.MinHold != nil {
		targets = append(targets, &blocker{lock: name, minHold: lock.MinHold})
	}
	for _, h := range lock.Holders {
		targets = append(targets, &blocker{lock: name, holder: h})
	}
	targets = slices.DeleteFunc(targets, func(b *blocker) bool { return !flags.selects(b) })

	identified := len(targets) > 0 && flags.identifies(targets[0])
	if flags.force && len(targets) > 0 && !identified {
		return inexactForceError(targets)
	}
	for _, b := range targets {
		if err := revokeLease(ctx, c, out, b, flags.force); err != nil {
			return err
		}
	}

	skipped := int(lock.HolderCount) - len(lock.Holders)
	switch {
	case skipped > 0 && !identified:
		return fmt.Errorf("%q has %d more holders than can be listed; repeat the command later", name, skipped)
	case len(targets) > 0:
		return nil
	case flags.token != 0:
		return fmt.Errorf("found no such lease on %q with token %d; nothing was revoked", name, flags.token)
	case flags.session != "":
		return fmt.Errorf("session %q does not hold %q", flags.session, name)
	}
	return fmt.Errorf("%q is not held", name)
}

// inexactForceError lists the command for each target, in place of one that could hit a successor.
func inexactForceError(targets []*blocker) error {
	var commands strings.Builder
	for _, b := range targets {
		fmt.Fprintf(&commands, "\nFor %s, run:\n  %s", b, b.revokeCommand(true))
	}
	return cli.Exitf(cli.ExitUsage, "%s%s", inexactForce, &commands)
}

// revokeLease revokes one lease or minimum hold, and prints the result.
func revokeLease(ctx context.Context, c *client.Client, out *cli.Reporter, b *blocker, force bool) error {
	if b.minHold != nil && !force {
		return fmt.Errorf("%q is %s; to clear it, run:\n  %s", b.lock, cli.FormatMinHold(b.minHold), b.revokeCommand(true))
	}
	revoked, err := c.Revoke(ctx, b.lock, lease.Token(b.token()), force)
	if err != nil {
		return err
	}

	name := escape.Terminal(b.lock)
	text := fmt.Sprintf("Revoked %s from %s. ", name, cli.HolderLabel(b.session()))
	switch {
	case b.minHold != nil:
		text = fmt.Sprintf("Cleared the minimum hold on %s.", name)
	case force:
		text += forceWarning
	case revoked == nil:
		text += "The lease has ended. If its job was still waiting for other locks, that request is canceled."
	default:
		text += fmt.Sprintf("The lease ends within %v.", cli.Rounded(revoked.GetRemaining()))
		if b.session().Metadata[cli.LockCountKey] != "" {
			text += " Nothing stops the work of 'lkactor acquire'."
		}
		text += "\nIf its work has stopped, pass the lock on at once: " + b.revokeCommand(true)
	}
	_ = out.Print(revocation(b.session(), b.lock, b.token(), revoked), "%s", text) // Run reports a failed write
	return nil
}

// plainWord matches the names that need no quotes in a shell.
var plainWord = regexp.MustCompile(`^[\w./:@+-]+$`)

// revokeCommand returns the shell command that revokes exactly b. A name that cannot be shown on a
// terminal is left for the user to fill in.
func (b *blocker) revokeCommand(force bool) string {
	words := []string{"lkactor", "revoke"}
	if force {
		words = append(words, "--force")
	}
	words = append(words, "--token", fmt.Sprint(b.token()))
	if strings.HasPrefix(b.lock, "-") {
		words = append(words, "--")
	}
	words = append(words, shellWord(b.lock, "LOCK"))
	return strings.Join(words, " ")
}

// shellWord quotes a name for a shell. A name that is unsafe to print becomes a variable, which the
// user must set.
func shellWord(name, variable string) string {
	switch {
	case plainWord.MatchString(name):
		return name
	case strings.ContainsFunc(name, escape.Hidden):
		return `"${` + variable + `:?}"`
	}
	return "'" + strings.ReplaceAll(name, "'", `'\''`) + "'"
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
	if force && idOrName != info.Id {
		return cli.Exitf(cli.ExitUsage, "%s\nFor %s, run:\n  lkactor revoke --force --session %s",
			inexactForce, cli.HolderLabel(info), escape.Terminal(info.Id))
	}
	leases, err := c.RevokeSession(ctx, info.Id, force)
	// If a forced revocation was retried, the first attempt may already have ended the session.
	if err != nil && !errors.Is(err, client.ErrSessionNotFound) {
		return err
	}

	text := fmt.Sprintf("Revoked session %s.", cli.HolderLabel(info))
	if sessions[0].LeaseCount == 0 && sessions[0].WaitingFor == "" {
		text += " It was not holding or waiting for a lock, so its job may still start."
	}
	if n := sessions[0].RequestedCount; n > 1 && len(leases) == 0 {
		text += fmt.Sprintf(" Its request for %d locks is canceled, and it holds none.", n)
	}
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

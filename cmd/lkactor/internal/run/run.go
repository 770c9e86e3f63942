//go:build unix

package run

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/run/guard"
)

const (
	// minRunTTL is the shortest TTL that run accepts. The guard has only a third of the TTL to stop
	// a job.
	minRunTTL = time.Second
	// maxRunDuration is the service's limit for a TTL (N1) and a minimum hold (N10).
	maxRunDuration = 24 * time.Hour
	// maxSessionNameBytes is the service's limit for a name.
	maxSessionNameBytes = 1 << 10
)

// runFlags holds the flags of lkactor run.
type runFlags struct {
	conn               cli.Connection
	locks, meta        []string
	name               string
	shared             bool
	limit              uint32
	ttl, wait, minHold time.Duration
	hasWait, verbose   bool
}

// Commands returns the commands that need process groups and signals.
func Commands() []*cobra.Command { return []*cobra.Command{newRun(), newGuard()} }

func newRun() *cobra.Command {
	var r runFlags
	cmd := &cobra.Command{
		Use:   "run --lock NAME [flags] -- COMMAND...",
		Short: "Run a command under locks",
		Long: `Acquire the locks, run the command and release them. If a lease is revoked or
cannot be extended, the command gets SIGTERM. It is killed, along with its
descendants, before the lock passes on.

The command's environment describes the first lock in name order:
  LKACTOR_TOKEN   the fencing token
  LKACTOR_SCOPE   the name under which a store should compare tokens
  LKACTOR_SLOT    the slot, from 0 (only with --limit)
  LKACTOR_LEASES  all locks and their tokens, as JSON

The exit code is that of the command. It is 75 if a lock is still held after
--wait, and 79 if a lease was lost; see 'lkactor help exit-codes' for others.`,
		Example: `  lkactor run --lock exports/daily -- ./export.sh
  lkactor run --lock nightly --wait 0s --min-hold 5m -- ./nightly.sh
  lkactor run --lock gpus --limit 4 -- sh -c './train --gpu $LKACTOR_SLOT'`,
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) == 0 {
				return errors.New("missing command: lkactor run --lock NAME -- COMMAND")
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			r.hasWait, r.name = cmd.Flags().Changed("wait"), cmp.Or(r.name, defaultSessionName(args[0]))
			if !cmd.Flags().Changed("verbose") {
				r.verbose = cli.IsTerminal(cmd.ErrOrStderr())
			}
			if err := r.validate(cmd.Flags()); err != nil {
				return err
			}
			if err := guard.Check(); err != nil {
				return cli.Exitf(cli.ExitConfig, "cannot track the command's processes: %w", err)
			}
			return r.run(cmd.Context(), args, cmd.ErrOrStderr())
		},
	}
	f := cmd.Flags()
	f.StringArrayVar(&r.locks, "lock", nil, "`NAME` of a lock (repeatable)")
	f.BoolVar(&r.shared, "shared", false, "acquire the locks in shared mode")
	f.Uint32Var(&r.limit, "limit", 0, "share each lock among at most `N` jobs")
	f.DurationVar(&r.ttl, "ttl", 15*time.Second, "how long the locks stay held if this\nmachine dies")
	f.DurationVar(&r.wait, "wait", 0, "how long to wait in the queue; 0s fails at once\n(default: no limit)")
	f.DurationVar(&r.minHold, "min-hold", 0, "keep the locks for at least this long, even if\nthe command ends sooner")
	f.StringVar(&r.name, "name", "", "session `NAME` (default: the command)")
	f.StringArrayVar(&r.meta, "meta", nil, "session metadata as `KEY=VALUE` (repeatable)")
	f.BoolVarP(&r.verbose, "verbose", "v", false,
		"while waiting, print the holders and the queue\nposition (default: only on a terminal)")
	f.SetInterspersed(false) // leave flags after the job's command to that command
	r.conn.AddFlags(f)
	return cmd
}

// defaultSessionName returns a valid session name for any command. It keeps the end of a long path.
func defaultSessionName(command string) string {
	command = command[max(0, len(command)-maxSessionNameBytes):]
	return cmp.Or(strings.ToValidUTF8(command, "?"), "?")
}

func (r *runFlags) validate(f *pflag.FlagSet) error {
	switch {
	case len(r.locks) == 0 || slices.Contains(r.locks, ""):
		return cli.Exitf(cli.ExitUsage, "--lock is required and must not be empty")
	case r.wait < 0:
		return cli.Exitf(cli.ExitUsage, "--wait must not be negative")
	case r.ttl < minRunTTL || r.ttl > maxRunDuration:
		return cli.Exitf(cli.ExitUsage, "--ttl must be between 1s and 24h")
	case r.minHold < 0 || r.minHold > maxRunDuration:
		return cli.Exitf(cli.ExitUsage, "--min-hold must be between 0s and 24h")
	case r.limit == 0 && f.Changed("limit"):
		return cli.Exitf(cli.ExitUsage, "--limit must be at least 1")
	case r.minHold > 0 && (r.shared || r.limit > 0):
		return cli.Exitf(cli.ExitUsage, "--min-hold cannot be combined with --shared or --limit")
	}
	for _, pair := range r.meta {
		if strings.Index(pair, "=") < 1 {
			return cli.Exitf(cli.ExitUsage, "--meta %q must have the form KEY=VALUE", pair)
		}
	}
	return nil
}

// run runs the job. If a signal ends the wait or the job, run terminates the process by the same
// signal once the locks are released.
func (r *runFlags) run(ctx context.Context, command []string, stderr io.Writer) error {
	ctx, signals := guard.CatchSignals(ctx)
	defer signals.Restore() // the caller may block while it prints the error
	result, err := r.runJob(ctx, signals, command, newNoticeWriter(stderr))
	if err != nil && !result.Lost && ctx.Err() != nil {
		result.Signal, err = cmp.Or(signals.Interruption(), startupSignal(ctx)), nil
	}
	switch {
	case err != nil:
		return err
	case result.StartError != "":
		return cli.Exitf(cmp.Or(result.Code, cli.ExitLost), "start %s: %s", command[0], result.StartError)
	case result.Lost:
		return cli.Exitf(cli.ExitLost, "stopped the command: its lease could not be extended in time")
	case result.Signal != 0:
		guard.Raise(result.Signal)
		return &cli.CodeError{Code: 128 + int(result.Signal)}
	case result.Code != 0:
		return &cli.CodeError{Code: result.Code}
	}
	return nil
}

// runJob acquires the locks, runs the job and releases the locks. An error means that the job never
// started, unless the result is marked as lost.
func (r *runFlags) runJob(
	ctx context.Context, signals *guard.Signals, command []string, stderr io.Writer,
) (guard.Result, error) {
	c, err := r.conn.Dial(ctx)
	if err != nil {
		return guard.Result{}, err
	}
	defer c.Close()
	held, err := r.acquire(ctx, c, stderr)
	if err != nil {
		return guard.Result{}, acquireExit(err)
	}
	job := guard.Job{Args: command, Env: r.jobEnvironment(held), TTL: r.ttl, Deadline: held.guardDeadline}
	result, err := job.Run(ctx, signals)
	if err != nil || result.StartError != "" {
		held.abandon()
	} else if lost := context.Cause(held.group.Context()); lost != nil {
		result.Lost, err = true, cli.Exitf(cli.ExitLost, "stopped the command: %w", lost)
	}
	if err := held.session.Close(); err != nil {
		cli.PrintLine(stderr, fmt.Sprintf("lkactor: cannot release the locks; they expire within %v: %v", r.ttl, err))
	}
	return result, err
}

// startupSignal returns the signal that made main cancel ctx. It is for a signal that arrived
// before run began catching signals itself.
func startupSignal(ctx context.Context) syscall.Signal {
	if strings.HasPrefix(context.Cause(ctx).Error(), syscall.SIGTERM.String()) {
		return syscall.SIGTERM
	}
	return syscall.SIGINT
}

// jobEnvironment returns the environment of this process plus the variables that describe leases.
func (r *runFlags) jobEnvironment(held *heldLocks) []string {
	leases := held.group.Leases()
	entries := make([]Lease, len(leases))
	for i, l := range leases {
		entries[i] = Lease{Lock: l.Lock(), Token: l.Token(), Shared: r.shared || r.limit > 0}
		if slot, ok := l.Slot(); ok {
			entries[i].Slot = &slot
		}
	}
	all, _ := json.Marshal(entries) // cannot fail for these types
	sessions := strings.TrimSpace(os.Getenv(sessionsVariable) + " " + held.session.ID())
	// A nested run replaces its parent's variables.
	own := []string{"LKACTOR_TOKEN", "LKACTOR_SCOPE", "LKACTOR_SLOT", "LKACTOR_LEASES", sessionsVariable}
	env := slices.DeleteFunc(os.Environ(), func(variable string) bool {
		name, _, _ := strings.Cut(variable, "=")
		return slices.Contains(own, name)
	})
	if slot, ok := leases[0].Slot(); ok {
		env = append(env, fmt.Sprint("LKACTOR_SLOT=", slot))
	}
	return append(env, fmt.Sprint("LKACTOR_TOKEN=", entries[0].Token), "LKACTOR_SCOPE="+leases[0].Scope(),
		"LKACTOR_LEASES="+string(all), sessionsVariable+"="+sessions)
}

// newGuard returns the hidden command that supervises the job of lkactor run.
func newGuard() *cobra.Command {
	return &cobra.Command{
		Use:                "guard FD TTL COMMAND...",
		Hidden:             true,
		DisableFlagParsing: true,
		RunE:               func(_ *cobra.Command, args []string) error { return guard.Main(args) },
	}
}

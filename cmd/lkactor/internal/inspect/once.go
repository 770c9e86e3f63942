package inspect

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/unsupported"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/escape"
)

// NewOnce returns the command "lkactor once".
func NewOnce() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "once",
		Short: "List or forget what 'run --once' has recorded",
		Long: `A job with --once records its value when it has succeeded, and later jobs with
that value are skipped. Each lock keeps its last 1,000 values.`,
		Example: `  lkactor once list reports/daily
  lkactor once forget reports/daily 2026-12-28`,
		Args: cli.ExactArgs(0, "the subcommand list, forget or clear"),
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(newOnceList(), newOnceForget(), newOnceClear())
	return cmd
}

func newOnceList() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "list LOCK",
		Short:   "List the values for which a job has succeeded",
		Long:    "List the values that are recorded for a lock, one per line and oldest first.",
		Example: "  lkactor once list reports/daily",
		Args:    cli.ExactArgs(1, "one lock"),
	}
	out := cli.NewReporter(cmd)
	return cli.ClientCommand(cmd, func(ctx context.Context, c *client.Client, args []string) error {
		lock := args[0]
		values, err := unsupported.OnceValues(ctx, c, lock)
		if err != nil {
			return err
		}
		if len(values) == 0 && !out.JSON {
			cli.PrintLine(cmd.ErrOrStderr(), fmt.Sprintf("No values are recorded for %q.", lock))
		}
		for _, value := range values {
			if err := out.Print(cli.Fields{"lock": lock, "value": value}, "%s", escape.Message(value)); err != nil {
				return err
			}
		}
		return nil
	})
}

func newOnceForget() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "forget LOCK VALUE...",
		Short: "Let a job run again for some values",
		Long: `Remove values from the record of a lock, so that the next job with each of them
runs. This takes the lock, so it waits for a running job or an acquire.`,
		Example: "  lkactor once forget reports/daily 2026-12-28",
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) < 2 {
				return errors.New("forget requires a lock and at least one value")
			}
			return nil
		},
	}
	return removalCommand(cmd, func(ctx context.Context, c *client.Client, l *client.Lease, values []string) ([]string, error) {
		return values, unsupported.ForgetOnceValues(ctx, c, l, values)
	})
}

func newOnceClear() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "clear LOCK",
		Short: "Remove all records of a lock",
		Long: `Remove all that --once and --latest have stored for a lock. The service never
drops a lock with stored values, so clear a lock that is no longer used. This
takes the lock, and fails if other jobs are waiting for it.`,
		Example: "  lkactor once clear reports/daily",
		Args:    cli.ExactArgs(1, "one lock"),
	}
	return removalCommand(cmd, func(ctx context.Context, c *client.Client, l *client.Lease, _ []string) ([]string, error) {
		return unsupported.ClearRecords(ctx, c, l)
	})
}

// A removal removes records under a lease. It gets the arguments after the lock, and returns the
// values that it has removed.
type removal func(ctx context.Context, c *client.Client, l *client.Lease, args []string) ([]string, error)

// removalCommand makes cmd call remove under the lock that its first argument names. Like run, it
// waits for the lock without a limit.
func removalCommand(cmd *cobra.Command, remove removal) *cobra.Command {
	var conn cli.Connection
	conn.AddFlags(cmd.Flags())
	out := cli.NewReporter(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		c, err := conn.Dial(cmd.Context())
		if err != nil {
			return err
		}
		defer c.Close()

		lock := args[0]
		notify := func(_ string, resp *client.AcquireResponse) {
			line := fmt.Sprintf("lkactor: waiting for %q at position %d", lock, resp.Position)
			if len(resp.Holders) > 0 {
				line += ", held by " + cli.HolderLabel(resp.Holders[0].Session)
			}
			cli.PrintLine(cmd.ErrOrStderr(), line)
		}
		var removed []string
		err = c.WithLock(cmd.Context(), lock, func(ctx context.Context, l *client.Lease) (err error) {
			removed, err = remove(ctx, c, l, args[1:])
			return err
		}, client.OnQueued(notify))
		switch {
		case errors.Is(err, client.ErrAlreadyHeld):
			return &cli.CodeError{Code: cli.ExitUsage, Err: err}
		case errors.Is(err, client.ErrLeaseLost), errors.Is(err, client.ErrRevoked):
			return &cli.CodeError{Code: cli.ExitLost, Err: err}
		case err != nil:
			return cli.ServiceError(err)
		}

		noun := "values"
		if len(removed) == 1 {
			noun = "value"
		}
		result := cli.Fields{"lock": lock, "removed": removed}
		return out.Print(result, "Removed %d %s from %s.", len(removed), noun, escape.Terminal(lock))
	}
	return cmd
}

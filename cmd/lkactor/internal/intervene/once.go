package intervene

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/escape"
	"github.com/leasekeeper/lkactor/lockactor/record"
)

// NewOnce returns the command "lkactor once".
func NewOnce() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "once",
		Short: "List or forget what 'run --once' has recorded",
		Long: `A job with --once records its value when it has succeeded, and later jobs with
that value are skipped. Each lock keeps its last 1,000 values.`,
		Example: `  lkactor once list reports/daily
  lkactor once forget reports/daily report-2026-12-28`,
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
		list, _, err := c.Read(ctx, lock, record.OnceKey)
		if err != nil {
			return err
		}
		values := record.ParseValues(list)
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
		Example: "  lkactor once forget reports/daily report-2026-12-28",
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) < 2 {
				return errors.New("forget requires a lock and at least one value")
			}
			return nil
		},
	}
	return editCommand(cmd, record.OnceKey, func(req editRequest) (edit, error) {
		values := slices.Compact(slices.Sorted(slices.Values(req.args)))
		recorded := record.ParseValues(req.current)
		for _, value := range values {
			if !slices.Contains(recorded, value) {
				return edit{}, fmt.Errorf("%q is not recorded for %q, so nothing was removed", value, req.lock)
			}
		}
		kept := slices.DeleteFunc(recorded, func(value string) bool { return slices.Contains(values, value) })
		return removal(req.lock, values, kept), nil
	})
}

func newOnceClear() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "clear LOCK",
		Short: "Remove all recorded values of a lock",
		Long: `Remove all values that --once has recorded for a lock. The service never drops a
lock with records, so clear a lock that is no longer used. This takes the lock,
so it waits for a running job or an acquire.`,
		Example: "  lkactor once clear reports/daily",
		Args:    cli.ExactArgs(1, "one lock"),
	}
	return editCommand(cmd, record.OnceKey, func(req editRequest) (edit, error) {
		return removal(req.lock, record.ParseValues(req.current), nil), nil
	})
}

// removal returns the edit that leaves only the kept values.
func removal(lock string, removed, kept []string) edit {
	noun := "values"
	if len(removed) == 1 {
		noun = "value"
	}
	return edit{
		record:  record.FormatValues(kept),
		fields:  cli.Fields{"lock": lock, "removed": removed},
		message: fmt.Sprintf("Removed %d %s from %s.", len(removed), noun, escape.Terminal(lock)),
	}
}

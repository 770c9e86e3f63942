package intervene

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/escape"
	"github.com/leasekeeper/lkactor/lockactor/record"
)

// NewLatest returns the command "lkactor latest".
func NewLatest() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "latest",
		Short: "Show or reset the version that 'run --latest' has recorded",
		Long: `A lock records the version of a job with --latest when it grants the job, and
replaces all later jobs with lower versions. Reset the record if your counter
has restarted, or if a job had a version that was far too high.`,
		Example: `  lkactor latest show deploy/prod
  lkactor latest reset deploy/prod`,
		Args: cli.ExactArgs(0, "the subcommand show or reset"),
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(newLatestShow(), newLatestReset())
	return cmd
}

func newLatestShow() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "show LOCK",
		Short: "Print the last version that a lock has granted",
		Long: `Print the last version that a lock has granted, whether or not its job
succeeded. 'lkactor locks' shows the versions that are waiting.`,
		Example: "  lkactor latest show deploy/prod",
		Args:    cli.ExactArgs(1, "one lock"),
	}
	out := cli.NewReporter(cmd)
	return cli.ClientCommand(cmd, func(ctx context.Context, c *client.Client, args []string) error {
		lock := args[0]
		text, _, err := c.Read(ctx, lock, record.LatestKey)
		if err != nil {
			return err
		}
		version := record.ParseVersion(text)
		if version == 0 && !out.JSON {
			cli.PrintLine(cmd.ErrOrStderr(), fmt.Sprintf("No version is recorded for %q.", lock))
			return nil
		}
		return out.Print(cli.Fields{"lock": lock, "latest": record.FormatVersion(version)}, "%d", version)
	})
}

func newLatestReset() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "reset LOCK",
		Short: "Let the next job run, whatever its version",
		Long: `Remove the recorded version of a lock, so that the next job runs whatever its
version. This takes the lock, so it waits for the jobs that are ahead of it. It
fails if one of them records another version.`,
		Example: "  lkactor latest reset deploy/prod",
		Args:    cli.ExactArgs(1, "one lock"),
	}
	return editCommand(cmd, record.LatestKey, func(req editRequest) (edit, error) {
		lock := req.lock
		version := record.ParseVersion(req.current)
		if version != 0 && req.current != req.initial {
			return edit{}, fmt.Errorf("%q has granted version %d while this command waited, so nothing was removed; "+
				"if that version is wrong too, run the command again", lock, version)
		}
		message := fmt.Sprintf("Removed version %d from %s.", version, escape.Terminal(lock))
		if version == 0 {
			message = fmt.Sprintf("No version was recorded for %s.", escape.Terminal(lock))
		}
		return edit{fields: cli.Fields{"lock": lock, "removed": record.FormatVersion(version)}, message: message}, nil
	})
}

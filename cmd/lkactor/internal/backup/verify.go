package backup

import (
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/leasekeeper/lkactor/actors/durable"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli"
)

// NewVerify returns the command "lkactor verify".
func NewVerify() *cobra.Command {
	var skip cli.SkipList
	cmd := &cobra.Command{
		Use:   "verify DIR",
		Short: "Check the data directory of a stopped server",
		Long: `Check every snapshot and log entry in the data directory of a stopped server,
and replay the log. The directory is not changed. The exit code is 0 if it is
intact, and 1 otherwise.

The output shows where the log ends. The member with the highest term, and then
the highest index, is the most up to date.

To check a backup file, restore it into a temporary directory.`,
		Example: `  lkactor verify /var/lib/lkactor`,
		Args:    cli.ExactArgs(1, "one data directory"),
	}
	out := cli.NewReporter(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		end, err := durable.Verify(args[0], skip)
		if err != nil {
			return offlineError(err)
		}
		return out.Print(cli.Fields{"dir": args[0], "term": end.Term, "index": end.Index},
			"%s is intact. Its log ends at term %d, index %d.", args[0], end.Term, end.Index)
	}
	skip.AddFlag(cmd.Flags())
	return cmd
}

// offlineError adds advice to an error from reading a stopped server's directory.
func offlineError(err error) error {
	if errors.Is(err, durable.ErrInUse) {
		err = fmt.Errorf("%w; stop the server first", err)
	}
	return cli.JournalError(err)
}

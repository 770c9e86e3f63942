//go:build unix

package run

import (
	"errors"
	"os/signal"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/run/guard"
)

func newSelect() *cobra.Command {
	var locks []string
	cmd := &cobra.Command{
		Use:   "select --lock NAME -- COMMAND...",
		Short: "Run a command with the token of one of the job's locks",
		Long: `Inside a job that holds several locks, run the command with the variables that
'lkactor run' would set for the named lock alone, such as LKACTOR_TOKEN and
LKACTOR_SCOPE. Use --lock NAME for a shared lock or a semaphore too.
select acquires nothing and does not contact the service. Run 'lkactor renew'
and 'lkactor release' outside it, because they act on all locks of a session.

The exit code is that of the command, or 64 if the job does not have the lock.`,
		Example: `  lkactor run --lock catalog --lock exports/daily -- \
    lkactor select --lock exports/daily -- ./export.sh`,
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) == 0 {
				return errors.New("missing command: lkactor select --lock NAME -- COMMAND")
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(locks) != 1 || locks[0] == "" {
				return cli.Exitf(cli.ExitUsage, "--lock must name exactly one lock")
			}
			l, err := JobLease(locks[0])
			if err != nil {
				return err
			}
			// A signal that was caught on behalf of the command must not get lost.
			signal.Reset(syscall.SIGINT, syscall.SIGTERM)
			if err := cmd.Context().Err(); err != nil {
				return cli.ServiceError(err)
			}
			// Unset LKACTOR_SESSION. Otherwise a command that was written for one lock would release
			// all the locks of the session with 'lkactor release'.
			selected := []Lease{l}
			variables := append(singleLockVariables(selected), listVariable(selected), variable{name: sessionVariable})
			failure := guard.Exec(args, environmentWith(variables))
			return cli.Exitf(failure.Code, "start %s: %s", args[0], failure.StartError)
		},
	}
	cmd.Flags().StringArrayVar(&locks, "lock", nil, "`NAME` of the lock")
	cmd.Flags().SetInterspersed(false) // leave flags after the command to that command
	return cmd
}

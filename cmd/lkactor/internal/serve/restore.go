package serve

import (
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/durable"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli"
	"github.com/leasekeeper/lkactor/lockactor/lease"
)

// NewRestore returns the command "lkactor restore".
func NewRestore() *cobra.Command {
	var member memberFlags
	setting := tokenFloor(actors.AutoTokenFloor)
	cmd := &cobra.Command{
		Use:   "restore FILE",
		Short: "Create a data directory from a backup",
		Long: `Create the data directory of one member from a backup. Stop the old servers and
all jobs first, because the backup does not know about later grants.

The restored leases are revoked, so they end within one TTL, and the restored
requests leave their queues.

New tokens start above the token floor. The default, auto, takes it from this
machine's clock, and is above all earlier tokens unless the old service was
given a higher number as its floor.`,
		Example: `  lkactor restore monday.backup --data restored.data`,
		Args:    cli.ExactArgs(1, "one backup file"),
	}
	out := cli.NewReporter(cmd)
	cmd.RunE = func(_ *cobra.Command, args []string) error {
		file, err := os.Open(args[0])
		if err != nil {
			return &cli.CodeError{Code: cli.ExitConfig, Err: err}
		}
		defer file.Close()
		floor, err := durable.Restore(member.dir, file, lease.Token(setting), durable.Options{Member: member.id})
		if err != nil {
			return &cli.CodeError{Code: cli.ExitConfig, Err: fmt.Errorf("%s: %w", args[0], cli.WithFlagNames(err))}
		}
		return out.Print(cli.Fields{"dir": member.dir, "tokenFloor": fmt.Sprint(floor)},
			"Restored %s. All new tokens will be above %d.", member.dir, floor)
	}
	member.addFlags(cmd.Flags())
	cmd.Flags().Var(&setting, "token-floor", "issue only tokens above `N`, or auto")
	return cmd
}

package serve

import (
	"fmt"
	"os"
	"time"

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
given a higher number as its floor.

Like serve, restore reads LKACTOR_DATA and LKACTOR_ID.`,
		Example: `  lkactor restore monday.backup --data restored.data`,
		Args:    cli.ExactArgs(1, "one backup file"),
	}
	out := cli.NewReporter(cmd)
	cmd.RunE = func(_ *cobra.Command, args []string) error {
		floorOnCommandLine := cmd.Flags().Changed("token-floor")
		if err := setFromEnvironment(cmd.Flags()); err != nil {
			return err
		}
		// The old service may have issued tokens above its own floor since the backup.
		if !floorOnCommandLine && lease.Token(setting) != actors.AutoTokenFloor {
			return cli.Exitf(cli.ExitUsage, "LKACTOR_TOKEN_FLOOR is %d, but a restore needs a floor above every token "+
				"issued so far; pass --token-floor with a number well above them, or with auto if they are below %d",
				int64(setting), time.Now().UnixMicro())
		}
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
			"Restored member %s into %s. All new tokens will be above %d.\n"+
				"In a cluster, start the others on empty directories, and add them with 'lkactor cluster add'.",
			member.id, member.dir, floor)
	}
	member.addFlags(cmd.Flags())
	cmd.Flags().Var(&setting, "token-floor", "issue only tokens above `N`, or auto")
	return cmd
}

package serve

import (
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"github.com/leasekeeper/lkactor/actors/durable"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli"
	"github.com/leasekeeper/lkactor/lockactor/lease"
)

// NewRestore returns the command "lkactor restore".
func NewRestore() *cobra.Command {
	var store journalFlags
	cmd := &cobra.Command{
		Use:   "restore FILE --token-floor N",
		Short: "Create a data directory from a backup",
		Long: `Create a data directory for 'lkactor serve' from a backup. Stop the old servers
and all jobs first.

The backup does not know about tokens that were issued after it was taken. Set
--token-floor well above the highest token that any store has accepted (add a
million, for example), because a job may hold a token that it has not used yet.`,
		Example: `  lkactor restore monday.backup --data restored.data --token-floor 1041200`,
		Args:    cli.ExactArgs(1, "one backup file"),
	}
	out := cli.NewReporter(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if !cmd.Flags().Changed("token-floor") {
			return cli.Exitf(cli.ExitUsage, "--token-floor is required: a number well above the highest token in any store")
		}
		if len(store.members) > 1 || store.join != "" {
			return cli.Exitf(cli.ExitUsage, "a restore creates a single member; omit --cluster and --join, "+
				"and add the others afterwards with 'lkactor cluster add'")
		}
		options, err := store.options(new(reloader))
		if err != nil {
			return err
		}
		file, err := os.Open(args[0])
		if err != nil {
			return &cli.CodeError{Code: cli.ExitConfig, Err: err}
		}
		defer file.Close()
		if err := durable.Restore(store.dir, file, lease.Token(store.tokenFloor), options); err != nil {
			return &cli.CodeError{Code: cli.ExitConfig, Err: cli.WithFlagNames(err)}
		}
		return out.Print(cli.Fields{"dir": store.dir, "tokenFloor": fmt.Sprint(store.tokenFloor)},
			"Restored %s. All new tokens will be above %d.", store.dir, store.tokenFloor)
	}
	store.addFlags(cmd.Flags())
	return cmd
}

package command

import (
	"runtime"
	"strings"

	"github.com/spf13/cobra"

	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli"
)

func newVersion() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "version",
		Short:   "Print the version",
		Example: `  lkactor version --json | jq -r .version`,
		Args:    cli.ExactArgs(0, "no arguments"),
	}
	out := cli.NewReporter(cmd)
	cmd.RunE = func(*cobra.Command, []string) error {
		module, commit := cli.Version()
		platform := runtime.GOOS + "/" + runtime.GOARCH
		return out.Print(cli.Fields{"version": module, "commit": commit, "go": runtime.Version(), "platform": platform},
			"lkactor %s %s %s", strings.TrimSpace(module+" "+commit), runtime.Version(), platform)
	}
	return cmd
}

package run

import (
	"github.com/spf13/cobra"

	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli"
)

// unsupportedCommands returns the commands for a system without process groups and signals. They
// only say what they need. This file has no build constraint, so that it is tested on Unix.
func unsupportedCommands() []*cobra.Command {
	var commands []*cobra.Command
	for _, name := range []string{"run", "acquire", "renew", "release", "select", "guard"} {
		commands = append(commands, &cobra.Command{
			Use:                name,
			Short:              "Needs Linux, macOS or WSL",
			DisableFlagParsing: true,
			RunE: func(*cobra.Command, []string) error {
				return cli.Exitf(cli.ExitConfig, "%s needs Linux, macOS or WSL; on Windows, use the Go or Python client", name)
			},
		})
	}
	return commands
}

package command

import (
	"fmt"
	"runtime"
	"strings"

	"github.com/spf13/cobra"

	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli"
)

const platform = runtime.GOOS + "/" + runtime.GOARCH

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
		fields := cli.Fields{"version": module, "commit": commit, "go": runtime.Version(), "platform": platform}
		return out.Print(fields, "%s", versionLine())
	}
	return cmd
}

// addVersionFlag makes "lkactor --version" print the same line as "lkactor version".
func addVersionFlag(root *cobra.Command) {
	root.Version = versionLine()
	root.SetVersionTemplate("{{.Version}}\n")
	// Cobra's own flag would have the shorthand -v, which means --verbose on other commands.
	root.Flags().Bool("version", false, "print the version")
}

func versionLine() string {
	module, commit := cli.Version()
	version := strings.TrimSpace(module + " " + commit)
	return fmt.Sprintf("lkactor %s %s %s", version, runtime.Version(), platform)
}

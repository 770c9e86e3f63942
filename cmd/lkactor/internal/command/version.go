package command

import (
	"cmp"
	"runtime"
	"runtime/debug"
	"strings"

	"github.com/spf13/cobra"
)

func newVersion() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "version",
		Short:   "Print the version",
		Example: `  lkactor version --json | jq -r .version`,
		Args:    exactArgs(0, "no arguments"),
	}
	out := newReporter(cmd)
	cmd.RunE = func(*cobra.Command, []string) error {
		module, commit := version()
		platform := runtime.GOOS + "/" + runtime.GOARCH
		return out.print(fields{"version": module, "commit": commit, "go": runtime.Version(), "platform": platform},
			"lkactor %s %s %s", strings.TrimSpace(module+" "+commit), runtime.Version(), platform)
	}
	return cmd
}

// version returns the version of the module, and the commit if the build recorded one.
func version() (module, commit string) {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return "(unknown)", ""
	}
	for _, setting := range info.Settings {
		if setting.Key == "vcs.revision" {
			commit = setting.Value
		}
	}
	return cmp.Or(info.Main.Version, "(devel)"), commit
}

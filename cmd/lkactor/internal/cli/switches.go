package cli

import (
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// ShowSwitchesBriefly makes the help of root and its subcommands show a boolean flag as --json,
// instead of pflag's --json[=true|false], which would leave less room for every description.
func ShowSwitchesBriefly(root *cobra.Command) {
	usage := root.UsageFunc()
	root.SetUsageFunc(func(cmd *cobra.Command) error {
		cmd.Flags().VisitAll(func(f *pflag.Flag) {
			if f.Value.Type() == "bool" {
				f.Value = struct{ pflag.Value }{f.Value} // hides the method IsBoolFlag
			}
		})
		return usage(cmd)
	})
}

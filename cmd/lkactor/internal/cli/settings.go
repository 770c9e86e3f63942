package cli

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/leasekeeper/lkactor/actors/plumbing/usertext"
)

// CheckSettings returns an error if a flag or an LKACTOR_* variable ends in a carriage return, and
// would therefore name another directory or lock than the user sees. args is the command line from
// which cmd has parsed its flags. Positional arguments are exempt, because they may belong to a job
// or name an existing lock.
func CheckSettings(cmd *cobra.Command, args []string) error {
	flag := "the command's name" // until the first flag
	for _, arg := range args {
		if slices.Contains(cmd.Flags().Args(), arg) {
			continue
		}
		if strings.HasPrefix(arg, "-") {
			flag, _, _ = strings.Cut(strings.TrimSpace(arg), "=")
		}
		if err := usertext.CheckSetting(flag, arg); err != nil {
			return err
		}
	}
	return usertext.CheckEnvironment("LKACTOR_")
}

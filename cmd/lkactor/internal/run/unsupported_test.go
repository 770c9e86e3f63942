//go:build unix

package run

import (
	"io"
	"testing"

	"github.com/spf13/cobra"

	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli"
)

func TestEachCommandSaysWhatItNeedsOnWindows(t *testing.T) {
	for _, cmd := range Commands() {
		if cmd.Hidden {
			continue
		}
		root := new(cobra.Command)
		root.AddCommand(unsupportedCommands()...)
		root.SetOut(io.Discard)
		root.SetErr(io.Discard)
		root.SetArgs([]string{cmd.Name(), "--lock", "a", "--", "true"})
		wantExit(t, root.Execute(), cli.ExitConfig, "^"+cmd.Name()+" needs Linux, macOS or WSL")
	}
}

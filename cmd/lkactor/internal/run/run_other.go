//go:build !unix

package run

import "github.com/spf13/cobra"

// Commands returns the commands that need process groups and signals.
func Commands() []*cobra.Command { return unsupportedCommands() }

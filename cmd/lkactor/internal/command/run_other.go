//go:build !unix

package command

import "github.com/spf13/cobra"

// unixCommands returns the commands that need process groups and signals.
func unixCommands() []*cobra.Command { return nil }

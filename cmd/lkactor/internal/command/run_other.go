//go:build !unix

package command

import "github.com/spf13/cobra"

// withUnix returns the commands that need process groups and signals.
func withUnix() []*cobra.Command { return nil }

package cli

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/escape"
)

// This file formats commands that a user can paste into a shell.

// plainWord matches the names that need no quotes in a shell.
var plainWord = regexp.MustCompile(`^[\w./:@+-]+$`)

// ShellQuote quotes s for a POSIX shell. Only the single quote is special between single quotes.
func ShellQuote(s string) string { return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'" }

// ShellWord quotes a name for a shell. A name that is unsafe to print becomes a variable, which the
// user must set.
func ShellWord(name, variable string) string {
	switch {
	case plainWord.MatchString(name):
		return name
	case strings.ContainsFunc(name, escape.Hidden):
		return `"${` + variable + `:?}"`
	}
	return ShellQuote(name)
}

// Suggest returns the shell command that runs a subcommand, such as "pool list", with the
// connection flags that cmd was given. Without them, a pasted command could act on another service.
// The caller must quote args.
func Suggest(cmd *cobra.Command, subcommand string, args ...string) string {
	var connection pflag.FlagSet
	new(Connection).AddFlags(&connection)

	words := []string{"lkactor", subcommand}
	connection.VisitAll(func(f *pflag.Flag) {
		if given := cmd.Flags().Lookup(f.Name); given != nil && given.Changed {
			variable := strings.ToUpper(strings.ReplaceAll(f.Name, "-", "_"))
			words = append(words, "--"+f.Name, ShellWord(given.Value.String(), variable))
		}
	})
	return strings.Join(append(words, args...), " ")
}

// RevokeCommand suggests the shell command that revokes exactly one lease or minimum hold.
func RevokeCommand(cmd *cobra.Command, lock string, token int64, force bool) string {
	flags := fmt.Sprintf("--token %d", token)
	if force {
		flags = "--force " + flags
	}
	return Suggest(cmd, "revoke", flags, LockArgument(lock))
}

// PoolCommand suggests the shell command that applies a subcommand of "lkactor pool" to lock.
func PoolCommand(cmd *cobra.Command, subcommand, lock string) string {
	return Suggest(cmd, "pool "+subcommand, LockArgument(lock))
}

// LockArgument quotes the name of a lock, and keeps it from being parsed as a flag.
func LockArgument(lock string) string {
	if strings.HasPrefix(lock, "-") {
		return "-- " + ShellWord(lock, "LOCK")
	}
	return ShellWord(lock, "LOCK")
}

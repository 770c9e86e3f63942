package cli

import (
	"fmt"
	"regexp"
	"strings"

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

// RevokeCommand returns the shell command that revokes exactly one lease or minimum hold.
func RevokeCommand(lock string, token int64, force bool) string {
	command := "lkactor revoke"
	if force {
		command += " --force"
	}
	return fmt.Sprintf("%s --token %d %s", command, token, lockArgument(lock))
}

// PoolCommand returns the shell command that applies a subcommand of "lkactor pool" to lock.
func PoolCommand(subcommand, lock string) string {
	return "lkactor pool " + subcommand + " " + lockArgument(lock)
}

// lockArgument quotes the name of a lock, and keeps it from being parsed as a flag.
func lockArgument(lock string) string {
	if strings.HasPrefix(lock, "-") {
		return "-- " + ShellWord(lock, "LOCK")
	}
	return ShellWord(lock, "LOCK")
}

// Package cli holds what the subcommands of lkactor share: exit codes, the flags for reaching the
// service and for naming a data directory, lookups of locks and sessions, input files, and output
// as tables, JSON or shell commands.
package cli

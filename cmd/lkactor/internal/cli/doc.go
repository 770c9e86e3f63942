// Package cli holds what the subcommands of lkactor share: exit codes, the flags for reaching the
// service, input files, and output as tables or JSON.
package cli

// Command lkactor runs a lock server, runs jobs under its locks, and investigates lock incidents.
// Run "lkactor --help" for a list of subcommands.
package main

import "github.com/leasekeeper/lkactor/cmd/lkactor/internal/command"

func main() { command.Main() }

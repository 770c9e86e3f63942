// Command lkactor runs a lock server, runs jobs under its locks, and investigates lock incidents.
// Run "lkactor --help" for a list of subcommands.
package main

import (
	"context"
	"os"
	"os/signal"
	"syscall"

	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/command"
)

func main() {
	signals := []os.Signal{syscall.SIGTERM}
	if !signal.Ignored(os.Interrupt) { // shells start background commands with SIGINT ignored
		signals = append(signals, os.Interrupt)
	}
	ctx, stop := signal.NotifyContext(context.Background(), signals...)
	context.AfterFunc(ctx, stop) // a second signal terminates the process immediately
	os.Exit(command.Run(ctx, os.Args[1:], os.Stdin, os.Stdout, os.Stderr))
}

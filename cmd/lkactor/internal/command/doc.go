// Package command assembles the lkactor command line from the packages next to it, each of which
// implements the subcommands for one subject. It runs the chosen subcommand and turns its error
// into a message and an exit code.
package command

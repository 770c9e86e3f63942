// Package command assembles the lkactor command line from the packages next to it, each of which
// implements one group of "lkactor --help". It runs the chosen subcommand and turns its error into
// a message and an exit code.
package command

// Package command implements the lkactor command line, with one file for each subcommand. It parses
// flags, opens files and formats results; other packages do the work.
package command

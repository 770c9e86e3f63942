package command

import (
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/escape"
	"github.com/leasekeeper/lkactor/sequencer/oplog"
)

// The exit codes of lkactor.
const (
	// ExitOK: what was asked for has been done. Results that are errors of the
	// rules are results.
	ExitOK = 0
	// ExitFailed: --expect found a difference, or what was asked for could not be done.
	ExitFailed = 1
	// ExitUnreadable: replay, explain or timeline can't read the log, or the command line. With --expect it is [ExitData] or [ExitUsage].
	ExitUnreadable = 2
	// ExitUnwritten: the output could not be written, so nothing is known of what it would
	// have said.
	ExitUnwritten = 4
	// ExitInterrupted: a signal ended the command, after the output so far.
	ExitInterrupted = 130
)

// usageError is a command line that says nothing lkactor can do.
type usageError struct {
	err  error
	path string // of the command whose help to look at
}

func (e *usageError) Error() string {
	return fmt.Sprintf("%v\nRun '%s --help' for what it takes.", e.err, e.path)
}

// outputError tells that the output could not be written.
type outputError struct{ err error }

func (e *outputError) Error() string { return fmt.Sprintf("cannot write the output: %v", e.err) }

// exitCode gives the code that err ends the program with.
func exitCode(err error) int {
	var (
		usage  *usageError
		input  *inputError
		syntax *oplog.SyntaxError
		signal *interruption
		output *outputError
		coded  *codeError
	)
	switch {
	case err == nil:
		return ExitOK
	case errors.As(err, &output):
		return ExitUnwritten
	case errors.As(err, &coded):
		return coded.code
	case errors.As(err, &usage):
		return ExitUsage
	case errors.As(err, &input), errors.As(err, &syntax), errors.As(err, new(historyError)):
		return ExitData
	case errors.As(err, &signal):
		return ExitInterrupted
	}
	return ExitFailed
}

// say writes a line for people. File names and flags stand in it as they were given, and
// are anybody's text.
func say(stderr io.Writer, line string) { fmt.Fprintln(stderr, escape.Message(line)) }

// message gives the text for err on stderr. The position in a log comes first on
// its line, where editors look for it; everything else says who speaks.
func message(err error) string {
	var syntax *oplog.SyntaxError
	if errors.As(err, &syntax) || errors.As(err, new(historyError)) {
		return err.Error()
	}
	return "lkactor: " + strings.TrimPrefix(err.Error(), "lkactor: ")
}

//go:build unix

package run

import (
	"fmt"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/run/guard"
)

// This file has what run and guard tell the user about the processes that a command leaves running.

// maxLeftoverWait limits the wait for those processes.
const maxLeftoverWait = time.Minute

// leftoversHelp is a paragraph in the help of run and guard.
const leftoversHelp = `If the command succeeds but leaves processes running, they get a minute to
finish. After that they are stopped, and the exit code is 1. Daemons are stopped
without that wait, and do not fail the job.`

// A leftoverFlag is the flag --stop-leftovers.
type leftoverFlag struct{ stop bool }

func (f *leftoverFlag) add(flags *pflag.FlagSet) {
	flags.BoolVar(&f.stop, "stop-leftovers", false,
		"processes that the command leaves running\ndo no work: stop them after 1s, and succeed")
}

// wait returns the value for [guard.Job.LeftoverWait].
func (f *leftoverFlag) wait() time.Duration {
	if f.stop {
		return 0
	}
	return maxLeftoverWait
}

// report says so if processes that the command left behind were stopped, unless the user expects
// that or an error will say it.
func (f *leftoverFlag) report(notices noticeWriter, command []string, result guard.Result) {
	aborted := result.Interrupted && result.Code != 0 // the caller wanted the whole job stopped
	switch {
	case result.CutShort && result.Signal != 0: // this process dies of the signal, without an error
		cli.PrintLine(notices, "lkactor: "+cutShortExit(command, result).Error())
	case result.StoppedLeftovers && !result.CutShort && !aborted && !f.stop:
		cli.PrintLine(notices, fmt.Sprintf("lkactor: stopped %s; make it wait for them, or stop them, before it exits",
			describeLeftovers(command, result)))
	}
}

// cutShortExit returns the error for a command that succeeded, but whose leftovers were stopped
// while they may have been working.
func cutShortExit(command []string, result guard.Result) error {
	leftovers := describeLeftovers(command, result)
	if result.Interrupted {
		return cli.Exitf(cli.ExitInterrupted, "a signal ended the wait for %s, so its work may be incomplete; "+
			"if they do no work, add --stop-leftovers", leftovers)
	}
	return cli.Exitf(cli.ExitFailed, "stopped %s after %.0fs, so its work may be incomplete; "+
		"make it wait for them, or if they do no work, add --stop-leftovers", leftovers, maxLeftoverWait.Seconds())
}

// describeLeftovers names the processes, because a command such as mount or mail can leave one that
// the script's author never heard of.
func describeLeftovers(command []string, result guard.Result) string {
	text := fmt.Sprintf("the processes that %s left running", command[0])
	if len(result.LeftoverNames) > 0 {
		text += " (" + strings.Join(result.LeftoverNames, ", ") + ")"
	}
	return text
}

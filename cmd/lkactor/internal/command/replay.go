package command

import (
	"context"
	"errors"
	"fmt"

	"github.com/asynkron/protoactor-go/actor"
	"github.com/spf13/cobra"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/oplog"
)

const replayHelp = `Replay runs the operation log FILE ("-" for standard input) against a fresh lock
service and writes the result of every operation to standard output, in order.

A log is a JSON array of operations, and so are its results, one on each line
inside the array. With --format lines it is one operation on each line and one
result on each line, read and written as it comes, so that a log may be longer
than memory. Files named .ndjson or .jsonl are lines unless told otherwise.

FILE may also be a history file from "lkactor serve --history". Replay then
writes one JSON object per command, with its line number, response and events.

An operation may be 16 MiB long and lists in it 10,000 deep.

Exit codes:
  0    the log was replayed
  2    wrong flags, or an unreadable log; the results before the bad place have been written
  4    the output could not be written
  130  interrupted, likewise`

// newReplay makes lkactor replay.
func newReplay() *cobra.Command {
	var format formatFlag
	var inline bool
	cmd := &cobra.Command{
		Use:   "replay FILE",
		Short: "Run an operation log and print its results",
		Long:  replayHelp,
		Example: `  lkactor replay docs/examples/inc-5127.json
  generate | lkactor replay --format lines - > results.ndjson`,
		Args: takes(1, "one FILE"),
		RunE: func(cmd *cobra.Command, args []string) error {
			return runReplay(cmd, args[0], format, inline)
		},
	}
	cmd.Flags().Var(&format, "format", "how the log is laid out (default by the name of FILE)")
	cmd.Flags().BoolVar(&inline, "inline", false, "run without actors: faster, with the same results")
	return cmd
}

func runReplay(cmd *cobra.Command, file string, format formatFlag, inline bool) error {
	log, err := openLog(cmd, file, format)
	if err != nil {
		return err
	}
	defer log.close()
	var system *actor.ActorSystem
	if !inline {
		system = newActorSystem()
	}
	if log.in.isHistory() {
		return replayHistory(cmd, log.in, system)
	}
	defer log.notice(cmd)

	ctx, cancel := context.WithCancel(cmd.Context())
	defer cancel()
	decode, understood := readAhead(ctx, log.Read), false
	read := func(ops []lease.Operation) (int, error) {
		n, err := decode(ops)
		for i := range ops[:n] {
			log.steps.see(&ops[i])
			understood = understood || !ops[i].Untimed
		}
		return n, err
	}
	out, written := oplog.NewEncoder(shown(cmd.OutOrStdout()), format.of(file)), int64(0)
	write := func(results []lease.Result) error {
		written += int64(len(results))
		if err := out.Write(results); err != nil {
			return err
		}
		return out.Flush() // an interactive caller is waiting for these results
	}
	switch err := actors.Replay(ctx, system, read, write); {
	case ctx.Err() != nil:
		return errors.Join(&interruption{"results written", written}, out.BreakOff())
	case err != nil:
		return errors.Join(hint(err, format), out.BreakOff())
	}
	if written > 0 && !understood {
		say(cmd.ErrOrStderr(), fmt.Sprintf("lkactor: nothing in %s is an operation; it was read as %v, is that right? "+
			"(--format; for a log with recorded results, use lkactor check)", log.in.name, format.of(file)))
	}
	return out.Close()
}

// hint adds to the error of an array that goes on behind its end what it may be.
func hint(err error, format formatFlag) error {
	var syntax *oplog.SyntaxError
	if errors.As(err, &syntax) && syntax.Want == oplog.WantEnd && format == "" {
		return fmt.Errorf("%w\nlkactor: is it one operation on each line? Then try --format lines", err)
	}
	return err
}

// interruption is the error of a log that a signal ended.
type interruption struct {
	what string // that was done until then
	done int64
}

func (i *interruption) Error() string { return fmt.Sprintf("interrupted; %s: %d", i.what, i.done) }

// formatFlag is the value of --format; empty means by the name of the file.
type formatFlag string

// String implements pflag.Value.
func (f *formatFlag) String() string { return string(*f) }

// Set implements pflag.Value.
func (f *formatFlag) Set(text string) error {
	if _, ok := oplog.ParseFormat(text); !ok {
		return errors.New("it is array or lines")
	}
	*f = formatFlag(text)
	return nil
}

// Type implements pflag.Value; it is what help shows in the place of a value.
func (f *formatFlag) Type() string { return "array|lines" }

// of gives the layout of a file under the flag.
func (f formatFlag) of(file string) oplog.Format {
	if format, ok := oplog.ParseFormat(string(f)); ok {
		return format
	}
	return oplog.FormatOf(file)
}

package command

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/leasekeeper/lkactor/actors/story"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/review"
	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/oplog"
)

// A logReader reads a plain log. An entry may be a record that includes a result.
type logReader struct {
	*oplog.Decoder
	in    *input
	steps steps
}

// openLog opens the log of a FILE argument.
func openLog(cmd *cobra.Command, file string, format formatFlag) (*logReader, error) {
	in, err := openInput(cmd.Context(), file, cmd.InOrStdin())
	if err != nil {
		return nil, err
	}
	return &logReader{Decoder: oplog.NewDecoder(in, in.name, format.of(file)), in: in}, nil
}

func (r *logReader) close() { r.in.close() }

// each calls do with every operation of the log and its number from 1, until do
// answers an error, which becomes its own, or ctx ends.
func (r *logReader) each(ctx context.Context, do func(number int64, op *lease.Operation, record oplog.Record) error) error {
	for number := int64(1); ; number++ {
		var op lease.Operation
		record, err := r.NextRecord(&op)
		switch {
		case ctx.Err() != nil:
			return &interruption{"operations gone through", number - 1}
		case err == io.EOF:
			return nil
		case err != nil:
			return err
		}
		r.steps.see(&op)
		if err := do(number, &op, record); err != nil {
			return err
		}
	}
}

// notice says on stderr if the log went back in time (O11).
func (r *logReader) notice(cmd *cobra.Command) {
	if r.steps.back != "" {
		say(cmd.ErrOrStderr(), fmt.Sprintf("lkactor: %s goes back in time: %s; the clock does not go back with it (O11, said once)", r.in.name, r.steps.back))
	}
}

// tellLog runs the log of a FILE argument and has its events told: what happened by the rules, and where the log has an
// answer of production that is another one, a [story.Differs].
func tellLog(cmd *cobra.Command, file string, format formatFlag, chosen *selection, tell func(*story.Event) error) error {
	log, err := openLog(cmd, file, format)
	if err != nil {
		return err
	}
	defer log.close()
	if log.in.isHistory() {
		return traceHistory(cmd, log.in, chosen, tell)
	}
	if err := chosen.read(cmd, nil); err != nil {
		return err
	}
	var failed error
	var last *story.Event
	s := story.New(func(e *story.Event) {
		if last = e; failed == nil {
			failed = tell(e)
		}
	})
	production := review.New(true)
	err = log.each(cmd.Context(), func(number int64, op *lease.Operation, record oplog.Record) error {
		s.DoForm(op, oplog.FormOf(op, record.Op))
		if f := production.Do(number, op, record.Op, record.Result); f != nil && failed == nil {
			failed = tell(&story.Event{
				Kind: story.Differs, Place: story.Place{Operation: number}, Doing: op.Kind, At: last.Noticed, Noticed: last.Noticed,
				Lock: op.Lock, Client: op.Client, Recorded: f.Recorded, Right: f.Expected,
			})
		}
		return failed
	})
	log.notice(cmd)
	return hint(err, format)
}

// flagError makes an error of a flag's value that only the log shows to be wrong.
func flagError(cmd *cobra.Command, flag string, err error) error {
	return &usageError{fmt.Errorf("--%s: %w", flag, err), cmd.CommandPath()}
}

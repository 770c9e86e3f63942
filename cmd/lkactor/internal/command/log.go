package command

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/leasekeeper/lkactor/sequencer/oplog"
)

// A logReader reads a plain log for replay.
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

// notice says on stderr if the log went back in time (O11).
func (r *logReader) notice(cmd *cobra.Command) {
	if r.steps.back != "" {
		say(cmd.ErrOrStderr(), fmt.Sprintf("lkactor: %s goes back in time: %s; the clock does not go back with it (O11, said once)", r.in.name, r.steps.back))
	}
}

package command

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/incident/trace"
)

// openIncidentLog opens a LOG argument of check or explain. The caller must call closeLog.
func openIncidentLog(cmd *cobra.Command, file string) (log *trace.Log, closeLog func(), err error) {
	in, err := openInput(cmd.Context(), file, cmd.InOrStdin())
	if err != nil {
		return nil, nil, logError(cmd, err)
	}
	if log, err = trace.NewLog(in, in.name); err != nil {
		in.close()
		return nil, nil, logError(cmd, err)
	}
	return log, in.close, nil
}

// logError adds an exit code to an error from reading a log.
func logError(cmd *cobra.Command, err error) error {
	if cmd.Context().Err() != nil {
		return exitf(ExitInterrupted, "interrupted")
	}
	return &codeError{ExitData, err}
}

// flagError reports an invalid flag value.
func flagError(cmd *cobra.Command, flag string, err error) error {
	return &usageError{fmt.Errorf("--%s: %w", flag, err), cmd.CommandPath()}
}

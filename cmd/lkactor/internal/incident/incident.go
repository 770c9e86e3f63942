package incident

import (
	"errors"
	"fmt"
	"os"
	"time"
	_ "time/tzdata" // for --zone, because Windows and the container image have no zone files

	"github.com/spf13/cobra"

	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/incident/trace"
)

// openIncidentLog opens a LOG argument of check or explain. The caller must call closeLog.
func openIncidentLog(cmd *cobra.Command, file string) (log *trace.Log, closeLog func(), err error) {
	if info, err := os.Stat(file); err == nil && info.IsDir() {
		log, err = trace.NewDirectory(file)
		if err != nil {
			return nil, nil, logError(cmd, err)
		}
		return log, func() {}, nil
	}
	in, err := cli.OpenInput(cmd.Context(), file, cmd.InOrStdin())
	if err != nil {
		return nil, nil, logError(cmd, err)
	}
	log, err = trace.NewLog(in, in.Name)
	if err != nil {
		in.Close()
		return nil, nil, logError(cmd, err)
	}
	return log, in.Close, nil
}

// logError adds an exit code to an error from reading a log.
func logError(cmd *cobra.Command, err error) error {
	if _, hasCode := errors.AsType[*cli.CodeError](err); hasCode {
		return err
	}
	if cmd.Context().Err() != nil {
		return cli.Exitf(cli.ExitInterrupted, "interrupted")
	}
	return &cli.CodeError{Code: cli.ExitData, Err: err}
}

// loadZone returns the value of --zone.
func loadZone(cmd *cobra.Command, name string) (*time.Location, error) {
	zone, err := time.LoadLocation(name)
	if err != nil {
		return nil, flagError(cmd, "zone", fmt.Errorf("%w; use a name such as Europe/Berlin", err))
	}
	return zone, nil
}

// flagError reports an invalid flag value.
func flagError(cmd *cobra.Command, flag string, err error) error {
	return &cli.UsageError{Err: fmt.Errorf("--%s: %w", flag, err), Path: cmd.CommandPath()}
}

package incident

import (
	"io"

	"github.com/spf13/cobra"

	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli"
	logcheck "github.com/leasekeeper/lkactor/cmd/lkactor/internal/incident/check"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/incident/progress"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/incident/trace"
)

const checkHelp = `Run the plain log LOG ("-" for stdin) under the rules, and report the recorded
results that differ, each with the rule that it breaks. Record each operation as
{"op": [...], "result": ...}, or pass the results in a second file.

A log without a wrong result is still inconclusive if the numbers of operations
and results differ, or if no two clients requested the same lock.

The exit code is 0 if no problems were found, 1 if some were, and 2 if the log
is inconclusive. See 'lkactor help exit-codes' for others.`

type checkFlags struct {
	expect string
	json   bool
}

// NewCheck returns the command "lkactor check".
func NewCheck() *cobra.Command {
	var flags checkFlags
	cmd := &cobra.Command{
		Use:   "check LOG",
		Short: "Compare the recorded results of a log with the rules",
		Long:  checkHelp,
		Example: `  lkactor check docs/examples/incidents/second-lease.ndjson
  lkactor check audit.json --expect recorded.json`,
		Args: cli.ExactArgs(1, "one LOG"),
		RunE: flags.run,
	}
	f := cmd.Flags()
	f.StringVar(&flags.expect, "expect", "", "`FILE` with the recorded results")
	f.BoolVar(&flags.json, "json", false, "print the report as JSON")
	return cmd
}

func (f *checkFlags) run(cmd *cobra.Command, args []string) error {
	log, closeLog, err := openIncidentLog(cmd, args[0])
	if err != nil {
		return err
	}
	defer closeLog()
	var results *trace.Log
	if f.expect != "" {
		var closeResults func()
		results, closeResults, err = openIncidentLog(cmd, f.expect)
		if err != nil {
			return err
		}
		defer closeResults()
	}

	status := progress.New(cmd.ErrOrStderr())
	log.Progress = func() {
		if status.IsDue() {
			status.ShowLog(log.Operations, log.Fraction())
		}
	}
	report, err := logcheck.Run(cmd.Context(), log, results)
	status.Clear()
	if err != nil {
		return logError(cmd, err)
	}
	if f.json {
		err = cli.WriteJSON(cmd.OutOrStdout(), report)
	} else {
		_, err = io.WriteString(cmd.OutOrStdout(), report.String())
	}
	switch {
	case err != nil:
		return &cli.OutputError{Err: err}
	case report.Verdict == logcheck.ProblemsFound:
		return &cli.CodeError{Code: cli.ExitFailed}
	case report.Verdict == logcheck.Inconclusive:
		return &cli.CodeError{Code: cli.ExitInconclusive}
	}
	return nil
}

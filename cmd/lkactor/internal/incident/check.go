package incident

import (
	"errors"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli"
	logcheck "github.com/leasekeeper/lkactor/cmd/lkactor/internal/incident/check"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/incident/trace"
)

const checkHelp = `Check looks for lock faults in logs: two holders, early grants, reused tokens,
late writes and deadlocks. It reads text, JSON lines, key=value and CSV from any
program, gzipped or not, and merges several files by time. "-" is stdin.

For a plain lkactor log, it compares the recorded results with the rules.
For a history, or the output of "lkactor watch --json", it reports lost leases
and deadlocks. These need no flags.

Any other log needs fields with the standard names below, as in
"event=granted lock=payout owner=job-1", or a description with
--map NAME=SOURCE. Other lines are counted, but not interpreted.

NAME is an event, a fact, or a helper to use in another SOURCE. The events are:
  granted renewed released lost refused queued deadlock
  tried                an attempt whose result is not logged
  used                 the owner acted as the holder
  write                an accepted write, with its token
  ignore               a line that is irrelevant

The facts are:
  event                one of the events above
  lock owner time
  token                the fencing token
  ttl ttl_ms expires   how long the lease lasts, or when it ends
  clock                the host that wrote the line
  thread               the owner's thread, if the lock is reentrant
  mode                 "exclusive", or anything else for a shared lock
  holder               the current holder, as named by a refusal

SOURCE is one of:
  data.key             a JSON path, a key, a CSV column or its number, or "file"
  '~lock (\S+)'        a regular expression; the first group is the value
  'msg~granted'        the same, applied to one field
  host+thread          several values combined
  =30s                 a constant

The exit code is 0 if no problems were found, 1 if some were, and 2 if the log
is inconclusive. See 'lkactor help exit-codes' for others.`

const checkExample = `  lkactor check worker-1.log worker-2.log
  lkactor check events.log --map event=action --map owner=host+pid
  lkactor check app.log --map 'granted=~Got lock' --map 'released=~Unlocked' \
    --map 'owner=~TID-(\w+)' --map lock==export --map ttl==10s
  lkactor check audit.json --expect recorded.json`

type checkFlags struct {
	maps   []string
	layout string
	zone   string
	expect string
	skew   time.Duration
	json   bool
}

// NewCheck returns the command "lkactor check".
func NewCheck() *cobra.Command {
	var flags checkFlags
	cmd := &cobra.Command{
		Use:     "check LOG...",
		Short:   "Find lock faults in the logs of any program",
		Long:    checkHelp,
		Example: checkExample,
		Args:    cobra.MinimumNArgs(1),
		RunE:    flags.run,
	}
	f := cmd.Flags()
	f.StringArrayVar(&flags.maps, "map", nil, "describe the log with `NAME=SOURCE` (repeatable)")
	f.StringVar(&flags.layout, "time", "", "timestamp `LAYOUT`, such as %d.%m.%Y-%Hh%M")
	f.StringVar(&flags.zone, "zone", "", "time `ZONE` for timestamps that have none")
	f.DurationVar(&flags.skew, "skew", 0, "accept overlaps up to this clock difference")
	f.StringVar(&flags.expect, "expect", "", "`FILE` with the recorded results of a plain log")
	f.BoolVar(&flags.json, "json", false, "print the report as JSON")
	return cmd
}

func (f *checkFlags) options(cmd *cobra.Command) (opts logcheck.Options, err error) {
	opts.Layout = f.layout
	opts.Mapping, err = logcheck.ParseMapping(f.maps)
	if err != nil {
		return opts, flagError(cmd, "map", err)
	}
	if f.zone != "" {
		opts.Zone, err = loadZone(cmd, f.zone)
		if err != nil {
			return opts, err
		}
	}
	if f.skew < 0 {
		return opts, flagError(cmd, "skew", errors.New("must not be negative"))
	}
	if cmd.Flags().Changed("skew") {
		opts.Skew = &f.skew
	}
	return opts, nil
}

func (f *checkFlags) run(cmd *cobra.Command, files []string) error {
	opts, err := f.options(cmd)
	if err != nil {
		return err
	}
	if f.expect != "" {
		files = append(files, f.expect)
	}
	var logs []*trace.Log
	for _, file := range files {
		log, closeLog, err := openIncidentLog(cmd, file)
		if err != nil {
			return err
		}
		defer closeLog()
		logs = append(logs, log)
	}
	if f.expect != "" {
		last := len(logs) - 1
		opts.Results = logs[last]
		logs = logs[:last]
	}

	status := &progress{terminal: cmd.ErrOrStderr()}
	if cli.IsTerminal(status.terminal) {
		logs[0].Progress = status.show
	}
	report, err := logcheck.Run(cmd.Context(), logs, opts)
	status.clear()
	if errors.Is(err, logcheck.ErrSeveralLogs) {
		return cli.Exitf(cli.ExitUsage, "%w; pass a file of recorded results with --expect", err)
	}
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

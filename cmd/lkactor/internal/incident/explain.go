package incident

import (
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/incident/timeline"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/incident/trace"
	"github.com/leasekeeper/lkactor/lockactor/lease"
)

const explainHelp = `Explain runs a plain log or a history file ("-" for stdin) and describes what
happens under the rules. To compare recorded results with the rules, or to read
another program's log, use "lkactor check".

Formats:
  text   one event per line, then a summary; #7 is the seventh operation
  html   an interactive timeline in one self-contained file
  svg    a static timeline

--from and --to are inclusive. They take timestamps as written in a plain log,
or times such as 2026-03-01T02:00:00Z for a history file.

The exit code is 1 if there is nothing to draw, or too much. See
'lkactor help exit-codes' for others.`

const explainExample = `  lkactor explain docs/examples/inc-5127.json
  lkactor explain audit.ndjson --lock exports/daily --from 30 --to 60
  lkactor explain audit.ndjson --format html -o audit.html`

type explainFlags struct {
	format, output, title string
	lock, client          string
	from, to              timeFlag
	problems, json        bool
}

// NewExplain returns the command "lkactor explain".
func NewExplain() *cobra.Command {
	var flags explainFlags
	cmd := &cobra.Command{
		Use:     "explain FILE",
		Short:   "Describe a plain log or history file as text or a timeline",
		Long:    explainHelp,
		Example: explainExample,
		Args:    cli.ExactArgs(1, "one FILE"),
		RunE:    flags.run,
	}
	f := cmd.Flags()
	f.StringVar(&flags.format, "format", "", "output `FORMAT`: text, html or svg (default: from -o)")
	f.StringVarP(&flags.output, "output", "o", "", "write to `FILE` instead of stdout")
	f.StringVar(&flags.title, "title", "", "`TITLE` of a timeline (default: the log's name)")
	f.StringVar(&flags.lock, "lock", "", "only events that involve this lock `NAME`")
	f.StringVar(&flags.client, "client", "", "only events that involve this client `NAME`")
	f.Var(&flags.from, "from", "only events at or after this time")
	f.Var(&flags.to, "to", "only events at or before this time")
	f.BoolVar(&flags.problems, "problems", false, "list only deadlocks and stale writes")
	f.BoolVar(&flags.json, "json", false, "print one JSON object per event")
	return cmd
}

func (f *explainFlags) run(cmd *cobra.Command, args []string) error {
	if ext := strings.ToLower(filepath.Ext(f.output)); f.format == "" && (ext == ".html" || ext == ".svg") {
		f.format = ext[1:]
	}
	write := f.writeTimeline
	switch {
	case f.format == "" || f.format == "text":
		write = f.writeEvents
	case f.format != "html" && f.format != "svg":
		return flagError(cmd, "format", errors.New("must be text, html or svg; the log's layout is detected"))
	case f.json || f.problems:
		return flagError(cmd, "format", errors.New("a timeline cannot be combined with --json or --problems"))
	}
	log, closeLog, err := openIncidentLog(cmd, args[0])
	if err != nil {
		return err
	}
	defer closeLog()
	if !log.IsHistory() && !log.IsPlain() {
		return cli.Exitf(cli.ExitData,
			"%s:1: not a plain log or a history file; for other logs, use 'lkactor check'", log.Name)
	}
	if !log.IsHistory() && (f.from.IsWall() || f.to.IsWall()) {
		return cli.Exitf(cli.ExitUsage, "--from and --to must be integers, because %s is a plain log", log.Name)
	}
	defer func() {
		for _, warning := range log.Warnings {
			cli.PrintLine(cmd.ErrOrStderr(), "lkactor: "+warning)
		}
	}()

	if f.output == "" {
		out := bufio.NewWriter(cmd.OutOrStdout())
		return cmp.Or(write(cmd, log, out), out.Flush())
	}
	var out bytes.Buffer // a failure must leave an existing file untouched
	if err := write(cmd, log, &out); err != nil {
		return err
	}
	if err := os.WriteFile(f.output, out.Bytes(), 0o666); err != nil {
		return &cli.OutputError{Err: err}
	}
	return nil
}

// each calls emit for each event up to --to that matches the filters. inRange is false for the
// events before --from.
func (f *explainFlags) each(cmd *cobra.Command, log *trace.Log, emit func(e *trace.Event, inRange bool) error) error {
	var emitErr error
	err := log.Run(cmd.Context(), func(e *trace.Event) error {
		if e.Involves(f.lock, f.client) && f.to.compare(e.At) <= 0 {
			emitErr = emit(e, f.from.compare(e.At) >= 0)
		}
		return emitErr
	})
	if err != nil && emitErr == nil {
		return logError(cmd, err)
	}
	return err
}

func (f *explainFlags) writeEvents(cmd *cobra.Command, log *trace.Log, w io.Writer) error {
	var summary trace.Summary
	err := f.each(cmd, log, func(e *trace.Event, inRange bool) (err error) {
		if !inRange {
			return nil
		}
		switch summary.Add(e); {
		case f.problems && !e.IsProblem():
		case f.json:
			err = cli.WriteJSON(w, e)
		default:
			_, err = fmt.Fprintln(w, e)
		}
		return err
	})
	switch {
	case err != nil:
	case summary.Events == 0:
		cli.PrintLine(cmd.ErrOrStderr(), "lkactor: no event matches")
	case !f.json:
		_, err = fmt.Fprintf(w, "\n%s\n", &summary)
	}
	return err
}

func (f *explainFlags) writeTimeline(cmd *cobra.Command, log *trace.Log, w io.Writer) error {
	chart := timeline.Chart{Title: cmp.Or(f.title, filepath.Base(log.Name))}
	write := chart.WriteHTML
	if f.format == "svg" {
		write = chart.WriteSVG
	}
	err := f.each(cmd, log, chart.Add)
	if err == nil {
		err = write(w)
	}
	if errors.Is(err, timeline.ErrTooLarge) {
		return fmt.Errorf("%w\nSelect a part with --lock, --client, --from and --to", err)
	}
	return err
}

// A timeFlag is the value of --from or --to. It implements pflag.Value.
type timeFlag struct{ trace.Time }

func (f *timeFlag) Type() string   { return "TIME" }
func (f *timeFlag) String() string { return "" }

func (f *timeFlag) Set(text string) error {
	if n, err := strconv.ParseInt(text, 10, 64); err == nil {
		f.Time = trace.Time{Instant: lease.Instant(n), Valid: true}
	} else if wall, err := time.Parse(time.RFC3339, text); err == nil {
		f.Time = trace.Time{Wall: wall, Valid: true}
	} else {
		return errors.New("must be an integer or a time such as 2026-03-01T02:00:00Z")
	}
	return nil
}

// compare returns -1 if t is before the flag's time and +1 if t is after it. It returns 0 if the
// times are equal or the flag is unset.
func (f *timeFlag) compare(t trace.Time) int {
	switch {
	case !f.Valid:
		return 0
	case f.IsWall():
		return t.Wall.Compare(f.Wall)
	}
	return cmp.Compare(t.Instant, f.Instant)
}

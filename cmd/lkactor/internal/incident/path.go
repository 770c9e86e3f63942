package incident

import (
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/escape"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/incident/critical"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/incident/trace"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// writePath prints the critical path of the run that --critical-path names.
func (f *explainFlags) writePath(cmd *cobra.Command, log *trace.Log, w io.Writer) error {
	if !log.IsHistory() {
		return flagError(cmd, "critical-path", errors.New("needs a server's history, because a plain log has no sessions"))
	}
	run := critical.NewRun(f.prefix)
	isEmpty := true
	passed := false
	err := log.ReadHistory(cmd.Context(), func(e *pb.Event) {
		isEmpty = false
		// After a gap, the history repeats older events, so ignore everything after the first later one.
		at := trace.Time{Wall: e.Time.AsTime(), Valid: true}
		if e.Type == pb.EventType_EVENT_TYPE_GAP && e.Since != nil {
			at.Wall = e.Since.AsTime()
		}
		passed = passed || isAfter(at, f.to)
		if !passed {
			start, _ := f.period(log)
			run.From = start.Wall
			run.Add(e)
		}
	})
	if err != nil {
		return logError(cmd, err)
	}
	if err := f.checkCoverage(log, isEmpty); err != nil {
		return err
	}

	end := log.Last
	if isAfter(end, f.to) {
		end = f.to
	}
	path := run.Path(end.Wall)
	if path == nil {
		start, _ := f.period(log)
		return cli.Exitf(cli.ExitFailed, "from %s to %s, no session that you may see had a name that begins with %s\n"+
			"Check the prefix, or choose another period with --from and --to.", start, end, escape.Quoted(f.prefix))
	}
	if f.json {
		return cli.WriteJSON(w, path)
	}
	_, err = io.WriteString(w, path.Text(log.Zone)+suggestWait(cmd, log, path))
	return err
}

// suggestWait returns a line with the command that explains the longest wait of a path, or "".
func suggestWait(cmd *cobra.Command, log *trace.Log, path *critical.Path) string {
	lock, period := path.LongestWait()
	if lock == "" {
		return ""
	}
	command := "lkactor explain"
	if source := cmd.Flags().Arg(0); source != "" {
		command += " " + cli.ShellWord(source, "LOG")
	}
	from := trace.Time{Wall: period.From.In(log.Zone), Valid: true}
	to := trace.Time{Wall: period.To.In(log.Zone), Valid: true}
	return fmt.Sprintf("\nTo explain the longest wait, run:\n  %s --lock %s --from %s --to %s\n",
		command, cli.ShellWord(lock, "LOCK"), from, to)
}

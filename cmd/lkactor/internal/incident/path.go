package incident

import (
	"cmp"
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/timestamppb"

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
	isPastEnd := false
	err := log.ReadHistory(cmd.Context(), func(e *pb.Event) {
		isEmpty = false
		// After a gap, the history repeats older events, so ignore everything from the first event
		// after --to. A gap that contains --to still counts.
		if !isPastEnd && !f.isAfterEnd(cmp.Or(gapStart(e), e.Time)) {
			start, _ := f.period(log)
			run.From = start.Wall.In(log.Zone)
			run.Add(e)
		}
		isPastEnd = isPastEnd || f.isAfterEnd(e.Time)
	})
	if err != nil {
		return logError(cmd, err)
	}
	if err := f.checkCoverage(log, isEmpty); err != nil {
		return err
	}

	start, end := f.covered(log)
	if isBefore(end, start) { // an idle server records nothing
		end = start
	}
	path := run.Path(end.Wall)
	if path == nil {
		advice := "Check the prefix, or choose another period with --from and --to."
		if len(run.Gaps) > 0 {
			advice += " The run may also lie in a gap of the history."
		}
		return cli.Exitf(cli.ExitFailed, "from %s to %s, no session that you may see had a name that begins with %s\n%s",
			start, end, escape.Quoted(f.prefix), advice)
	}
	if f.json {
		return cli.WriteJSON(w, path)
	}
	_, err = io.WriteString(w, path.Text()+suggestWait(cmd, path))
	return err
}

func (f *explainFlags) isAfterEnd(t *timestamppb.Timestamp) bool {
	return isAfter(trace.Time{Wall: t.AsTime(), Valid: true}, f.to)
}

// gapStart returns nil unless e is a gap with a known start.
func gapStart(e *pb.Event) *timestamppb.Timestamp {
	if e.Type != pb.EventType_EVENT_TYPE_GAP {
		return nil
	}
	return e.Since
}

// suggestWait returns lines with the command that explains the longest wait of a path, or "".
func suggestWait(cmd *cobra.Command, path *critical.Path) string {
	job, lock, period := path.LongestWait()
	if lock == "" {
		return ""
	}
	command := cli.Suggest(cmd, "explain")
	if source := cmd.Flags().Arg(0); source != "" {
		command += " " + cli.ShellWord(source, "LOG")
	}
	from := trace.Time{Wall: period.From, Valid: true}
	to := trace.Time{Wall: period.To, Valid: true}
	return fmt.Sprintf("\nTo see who held %s while %s waited, run:\n  %s --lock %s --from %s --to %s\n",
		escape.Terminal(lock), escape.Terminal(job), command, cli.ShellWord(lock, "LOCK"), from, to)
}

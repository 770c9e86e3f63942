package incident

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/incident/timeline"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/incident/trace"
)

// writeTimeline draws the selected events as HTML or SVG. It also passes the chart the events
// before --from, because a lease that began earlier can reach into the period. Outages and the
// sizes of pools are passed regardless of --lock and --session, because they affect jobs that they
// do not name.
func (f *explainFlags) writeTimeline(cmd *cobra.Command, log *trace.Log, w io.Writer) error {
	chart := timeline.Chart{Title: cmp.Or(f.title, filepath.Base(log.Name)), Moves: f.moves, Lock: f.lock}
	write := chart.WriteHTML
	if f.format == "svg" {
		write = chart.WriteSVG
	}
	err := f.each(cmd, log, func(e *trace.Event) error {
		if !isAfter(e.At, f.to) {
			chart.TrackSizes(e)
		}
		selected := !isAfter(e.At, f.to) && e.Involves(f.lock, f.client)
		if !selected && !e.IsOutage() {
			return nil
		}
		visible := !f.precedesWindow(e)
		if e.Kind == trace.Gap && visible {
			log.Warnings = append(log.Warnings, fmt.Sprintf("from %s, %s", e.At, e.Text))
		}
		return chart.Add(e, visible)
	})
	chart.Start, chart.End = f.covered(log)
	if log.HasResults { // a picture is passed on without the warnings
		chart.Note = "by the rules, not as recorded (see lkactor check)"
	}
	if err == nil {
		err = write(w)
	}
	if errors.Is(err, timeline.ErrTooLarge) {
		return fmt.Errorf("%w\nSelect a part with --lock, --session, --from and --to", err)
	}
	return err
}

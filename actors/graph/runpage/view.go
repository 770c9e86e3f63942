package runpage

import (
	"context"
	"errors"
	"net/url"
	"slices"
	"strings"

	"github.com/leasekeeper/lkactor/actors/graph"
	tables "github.com/leasekeeper/lkactor/actors/internal/runs"
)

const (
	gridRuns  = 31
	alertRuns = 5 // the most alerts that are shown above the grid
)

// A view is what the template shows: a problem, one run, or a grid.
type view struct {
	Graph   string
	Problem string

	Run *graph.RunInfo

	Summary      graph.Summary
	Query        graph.Query
	Grid         grid
	Newer, Older string // the IDs for the links to the adjacent pages, or empty if there is no such page
	IsRestarted  bool   // the requested page of older runs is empty, so Grid has the first page

	Alerts     []graph.RunInfo
	MoreAlerts bool
}

func (v *view) read(ctx context.Context, runs *graph.Runs, query url.Values) (err error) {
	if id := query.Get("run"); id != "" {
		return v.readRun(ctx, runs, id)
	}
	v.Query = graph.Query{Before: query.Get("before"), Limit: gridRuns + 1}
	if v.Query.Before == "" {
		v.Query.After = query.Get("after")
	}
	if state := graph.State(query.Get("state")); slices.Contains(states, state) {
		v.Query.State = state
	}
	deadline, _ := ctx.Deadline()
	full, cancel := context.WithDeadline(ctx, deadline.Add(fullTimeout-readTimeout))
	defer cancel()
	if v.Summary, err = runs.Summary(full); err == nil {
		err = v.readGrid(full, runs)
	} else if errors.Is(err, tables.ErrPoolFull) {
		return err
	}
	if err == nil || full.Err() == nil {
		return err
	}
	// Reading the tasks took too long, as it can with millions of parts. Try again without them.
	v.Query.OmitTasks = true
	return v.readGrid(ctx, runs)
}

func (v *view) readRun(ctx context.Context, runs *graph.Runs, id string) error {
	info, err := runs.Status(ctx, id)
	if trimmed := strings.TrimSpace(id); errors.Is(err, graph.ErrUnknownRun) && trimmed != id { // a pasted ID may have spaces
		info, err = runs.Status(ctx, trimmed)
	}
	v.Run = &info
	if err != nil || info.WaitsFor == "" {
		return err
	}
	ahead, err := runs.Status(ctx, info.WaitsFor)
	v.alert(ahead)
	return err
}

func (v *view) readGrid(ctx context.Context, runs *graph.Runs) error {
	shown, err := runs.List(ctx, v.Query)
	v.IsRestarted = v.IsRestarted || err == nil && v.Query.Before != "" && len(shown) == 0
	if v.Query.Before != "" && v.IsRestarted || err == nil && v.Query.After != "" && len(shown) <= gridRuns {
		v.Query.Before, v.Query.After = "", "" // too few runs remain, so show the first page
		shown, err = runs.List(ctx, v.Query)
	}
	if err != nil {
		return err
	}
	if v.Query.After != "" {
		shown = shown[1:]
	}
	if v.Query.After != "" || len(shown) > gridRuns {
		shown, v.Older = shown[:gridRuns], shown[gridRuns-1].ID
	}
	if v.Query.After+v.Query.Before != "" && len(shown) > 0 {
		v.Newer = shown[0].ID
	}
	lost, err := v.readLost(ctx, runs, shown)
	if err != nil {
		return err
	}
	if v.Query.State == graph.RunDone {
		shown = slices.DeleteFunc(shown, func(run graph.RunInfo) bool { return run.LostRecords })
	} else if v.Query.State == graph.RunFailed && v.Newer == "" {
		shown = append(shown, lost...)
	}
	v.Grid = gridOf(shown)
	if v.Query.State == graph.RunFailed {
		v.Alerts = shown
		v.countAsFailed(lost)
		return nil
	}

	// A failed run can be too old for the grid, and yet block all the runs in it.
	failed, err := runs.List(ctx, graph.Query{State: graph.RunFailed, Limit: alertRuns + 1, OmitTasks: v.Query.OmitTasks})
	v.Alerts = nil
	v.alert(slices.Concat(v.Summary.Current, failed, shown, lost)...)
	v.Alerts, v.MoreAlerts = v.Alerts[:min(len(v.Alerts), alertRuns)], len(v.Alerts) > alertRuns
	for i, run := range v.Alerts {
		if err == nil && run.Tasks == nil && !v.Query.OmitTasks {
			v.Alerts[i], err = runs.Status(ctx, run.ID) // the run is not in the grid
		}
	}
	if err == nil {
		v.countAsFailed(lost)
	}
	return err
}

// readLost returns the runs that are stored as done but have lost records. Checking every run would
// take too long, so it checks only the latest finished runs and the runs in shown.
func (v *view) readLost(ctx context.Context, runs *graph.Runs, shown []graph.RunInfo) (lost []graph.RunInfo, _ error) {
	if v.Query.OmitTasks {
		return nil, nil
	}
	done, err := runs.List(ctx, graph.Query{State: graph.RunDone, Limit: gridRuns})
	for _, run := range slices.Concat(done, shown) {
		if run.LostRecords && !slices.ContainsFunc(lost, func(other graph.RunInfo) bool { return other.ID == run.ID }) {
			lost = append(lost, run)
		}
	}
	return lost, err
}

// countAsFailed corrects the summary, which counts the runs in lost as done.
func (v *view) countAsFailed(lost []graph.RunInfo) {
	for _, run := range lost {
		counts := v.Summary.Submitted
		if run.Backfill {
			counts = v.Summary.Backfills
		}
		counts[graph.RunDone]--
		counts[graph.RunFailed]++
	}
}

// alert adds an alert for each of runs that needs attention. A run can be passed more than once,
// with or without its tasks. If its existing alert lacks the tasks, the later description replaces
// that alert.
func (v *view) alert(runs ...graph.RunInfo) {
	for _, run := range runs {
		i := slices.IndexFunc(v.Alerts, func(other graph.RunInfo) bool { return other.ID == run.ID })
		switch {
		case !needsAttention(run):
		case i < 0:
			v.Alerts = append(v.Alerts, run)
		case v.Alerts[i].Tasks == nil:
			v.Alerts[i] = run
		}
	}
}

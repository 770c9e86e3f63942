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
	if err == nil && v.Query.After != "" && len(shown) <= gridRuns {
		v.Query.After = "" // too few newer runs remain, so show the first page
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
	v.Grid = gridOf(shown)
	if v.Query.State == graph.RunFailed {
		v.Alerts = shown
		return nil
	}

	// A failed run can be too old for the grid, and yet block all the runs in it.
	failed, err := runs.List(ctx, graph.Query{State: graph.RunFailed, Limit: alertRuns + 1, OmitTasks: v.Query.OmitTasks})
	v.Alerts = nil
	v.alert(slices.Concat(v.Summary.Current, failed, shown)...)
	v.Alerts, v.MoreAlerts = v.Alerts[:min(len(v.Alerts), alertRuns)], len(v.Alerts) > alertRuns
	return err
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

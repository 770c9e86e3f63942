// Package runpage shows the runs of a graph in a browser: a grid of the latest runs and their tasks,
// and for one run, its tasks with the reasons for their failures.
package runpage

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	_ "embed" // for the template and its style
	"encoding/base64"
	"errors"
	"html/template"
	"log/slog"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/leasekeeper/lkactor/actors/graph"
)

const (
	gridRuns    = 20
	alertRuns   = 5 // the failed runs above the grid
	readTimeout = 30 * time.Second
)

var (
	//go:embed page.html
	pageText string
	//go:embed page.css
	style string

	page = template.Must(template.New("").Funcs(template.FuncMap{
		"style":    func() template.CSS { return template.CSS(style) },
		"when":     func(t time.Time) string { return t.Local().Format("2006-01-02 15:04:05 MST") },
		"took":     func(r graph.RunInfo) time.Duration { return r.EndedAt.Sub(r.BegunAt).Round(100 * time.Millisecond) },
		"sections": sectionsOf,
		"failures": func(r graph.RunInfo) section { return sectionOf(r, graph.TaskFailed, 3) },
	}).Parse(pageText))

	styleHash = sha256.Sum256([]byte(style))
	policy    = "default-src 'none'; frame-ancestors 'self'; style-src 'sha256-" +
		base64.StdEncoding.EncodeToString(styleHash[:]) + "'"

	states = []graph.State{graph.RunFailed, graph.RunBegun, graph.RunWanted, graph.RunDone, graph.RunCanceled}
)

// New returns a handler for the page. It only reads the database, so a standby can serve it too. It
// works under any path, and has no authentication: mount it behind your own. It shows times in the
// process's local zone, and logs the database's errors to the default logger.
func New(runs *graph.Runs) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet && r.Method != http.MethodHead {
			w.Header().Set("Allow", "GET, HEAD")
			http.Error(w, "this page is read-only", http.StatusMethodNotAllowed)
			return
		}
		ctx, cancel := context.WithTimeout(r.Context(), readTimeout)
		defer cancel()
		v := view{Graph: runs.Name(), States: states, Now: time.Now()}
		status := http.StatusOK
		switch err := v.read(ctx, runs, r.URL.Query()); {
		case r.Context().Err() != nil:
			return
		case errors.Is(err, graph.ErrUnknownRun):
			status, v.Problem = http.StatusNotFound, "No run with this ID was submitted."
		case err != nil: // whose text could show the database's address or user
			slog.ErrorContext(ctx, "the runs cannot be read", "graph", runs.Name(), "error", err)
			status, v.Problem = http.StatusServiceUnavailable, "The runs cannot be read. The program's log has the cause."
		}
		var body bytes.Buffer
		if err := page.Execute(&body, v); err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
			return
		}
		w.Header().Set("Content-Type", "text/html; charset=utf-8")
		w.Header().Set("Content-Security-Policy", policy)
		w.Header().Set("Cache-Control", "no-store")
		w.WriteHeader(status)
		_, _ = body.WriteTo(w) // the browser has gone
	})
}

// A view is what the template shows: a problem, one run, or a grid.
type view struct {
	Graph   string
	States  []graph.State
	Now     time.Time
	Problem string

	Run *graph.RunInfo

	State      graph.State // by which the grid is filtered
	Grid       grid
	Older      string // the last ID of the grid, if older runs exist
	Failed     []graph.RunInfo
	MoreFailed bool
}

func (v *view) read(ctx context.Context, runs *graph.Runs, query url.Values) error {
	if id := query.Get("run"); id != "" {
		info, err := runs.Status(ctx, id)
		v.Run = &info
		if err != nil || info.State != graph.RunWanted {
			return err
		}
		failed, err := runs.List(ctx, graph.Query{State: graph.RunFailed, Limit: alertRuns})
		v.Failed = slices.DeleteFunc(failed, func(r graph.RunInfo) bool { return !r.HoldsUp || r.Backfill && !info.Backfill })
		return err
	}
	if state := graph.State(query.Get("state")); slices.Contains(states, state) {
		v.State = state
	}
	latest, err := runs.List(ctx, graph.Query{State: v.State, Before: query.Get("before"), Limit: gridRuns + 1})
	if len(latest) > gridRuns {
		latest, v.Older = latest[:gridRuns], latest[gridRuns-1].ID
	}
	v.Grid = gridOf(latest)

	// An old run that has failed can hold up all the latest ones.
	failed, failedErr := runs.List(ctx, graph.Query{State: graph.RunFailed, Limit: alertRuns + 1})
	for _, run := range latest {
		isSame := func(other graph.RunInfo) bool { return other.ID == run.ID }
		if run.State == graph.RunFailed && !slices.ContainsFunc(failed, isSame) { // it has lost records
			failed = append(failed, run)
		}
	}
	v.Failed, v.MoreFailed = failed[:min(len(failed), alertRuns)], len(failed) > alertRuns
	return cmp.Or(err, failedErr)
}

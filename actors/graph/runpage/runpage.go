// Package runpage shows the runs of a graph in a browser. The main page has a summary, and a grid
// of the latest runs and their tasks. The page of each run shows what is running, and why anything
// has failed.
package runpage

import (
	"bytes"
	"context"
	"crypto/sha256"
	_ "embed" // for the template, its style and its script
	"encoding/base64"
	"errors"
	"html/template"
	"log/slog"
	"net/http"
	"net/url"
	"time"

	"github.com/leasekeeper/lkactor/actors/fence"
	"github.com/leasekeeper/lkactor/actors/graph"
	tables "github.com/leasekeeper/lkactor/actors/internal/runs"
)

const (
	// The page must respond even if the database is slow. After fullTimeout, it reads the grid again
	// without the tasks. After readTimeout, it cancels the queries. After answerTimeout, it stops
	// waiting for them, because a driver may ignore its context.
	fullTimeout   = 3 * time.Second
	readTimeout   = 4500 * time.Millisecond
	answerTimeout = 4800 * time.Millisecond
)

var (
	//go:embed page.html
	pageText string
	//go:embed page.css
	style string
	//go:embed page.js
	script string

	page = template.Must(template.New("").Funcs(template.FuncMap{
		"states":         func() []graph.State { return states },
		"now":            time.Now,
		"style":          func() template.CSS { return template.CSS(style) },
		"script":         func() template.JS { return template.JS(script) },
		"when":           func(t time.Time) string { return t.Local().Format("2006-01-02 15:04:05 MST") },
		"took":           func(d time.Duration) time.Duration { return d.Round(time.Millisecond) },
		"age":            func(t time.Time) time.Duration { return max(time.Since(t), 0).Round(time.Second) },
		"times":          times,
		"label":          label,
		"hasOneWriter":   func() bool { return false }, // New replaces it
		"mark":           markOf,
		"counts":         countsOf,
		"sections":       sectionsOf,
		"failures":       failuresOf,
		"current":        currentOf,
		"needsAttention": needsAttention,
	}).Parse(pageText))

	policy = "default-src 'none'; frame-ancestors 'self'; connect-src 'self'; " +
		"style-src " + hashSource(style) + "; script-src " + hashSource(script)

	states = []graph.State{graph.RunFailed, graph.RunBegun, graph.RunWanted, graph.RunDone, graph.RunCanceled}
)

// hashSource returns the source with which a content security policy allows an inline text.
func hashSource(text string) string {
	hash := sha256.Sum256([]byte(text))
	return "'sha256-" + base64.StdEncoding.EncodeToString(hash[:]) + "'"
}

// New returns a handler for the page. It only reads the database, so a standby can serve it too. It
// works under any path, and has no authentication: mount it behind your own. It shows times in the
// process's local zone, and logs the database's errors to the default logger.
func New(runs *graph.Runs) http.Handler {
	page := template.Must(page.Clone()).Funcs(template.FuncMap{"hasOneWriter": runs.HasOneWriter})
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet && r.Method != http.MethodHead {
			w.Header().Set("Allow", "GET, HEAD")
			http.Error(w, "this page is read-only", http.StatusMethodNotAllowed)
			return
		}
		status := http.StatusOK
		v, err := readInTime(r.Context(), runs, r.URL.Query())
		switch {
		case r.Context().Err() != nil:
			return
		case errors.Is(err, graph.ErrUnknownRun):
			status, v = http.StatusNotFound, view{Problem: "No run with this ID was submitted."}
		case err != nil:
			slog.ErrorContext(r.Context(), "cannot read the runs for their page", "graph", runs.Name(), "error", err)
			status, v = http.StatusServiceUnavailable, view{Problem: "The runs cannot be read. " + causeOf(err)}
		}
		v.Graph = runs.Name()
		var body bytes.Buffer
		if err := page.Execute(&body, v); err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
			return
		}
		w.Header().Set("Content-Type", "text/html; charset=utf-8")
		w.Header().Set("Content-Security-Policy", policy)
		w.Header().Set("Cache-Control", "no-store")
		w.WriteHeader(status)
		_, _ = body.WriteTo(w) // it fails only if the browser has disconnected
	})
}

func readInTime(ctx context.Context, runs *graph.Runs, query url.Values) (view, error) {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	var v view
	result := make(chan error, 1)
	go func() { result <- v.read(ctx, runs, query) }()
	select {
	case err := <-result:
		return v, err
	case <-time.After(answerTimeout):
		return view{}, context.DeadlineExceeded
	}
}

// causeOf explains err in fixed words, because its own text could show the database's address or
// user.
func causeOf(err error) string {
	switch {
	case errors.Is(err, tables.ErrPoolFull):
		return "All database connections of the process that serves this page are in use."
	case errors.Is(err, context.DeadlineExceeded):
		return "The database has not answered in time."
	case errors.Is(err, fence.ErrUnavailable):
		return "The database is unavailable."
	case errors.Is(err, tables.ErrNoTable):
		return "The table lkactor_runs does not exist yet, or this role may not read it."
	}
	return "The program's log has the cause."
}

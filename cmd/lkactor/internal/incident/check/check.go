// Package check finds lock faults in logs.
//
// A log of another program goes through five steps:
//
//	reader.go        lines become entries, with a time and fields
//	parser.go        entries become events, by a known format, by their words or by a [Mapping]
//	unexplained.go   every word of an event must be explained
//	leases.go        events, sorted by time, become leases
//	transition.go    consecutive leases of a lock are compared
//
// lkactor's own logs are run by the state machine instead (results.go).
//
// Recognition is guesswork, so it is designed to fail safe. Anything that does not add up, such as
// a release without a grant or a line about locks that fits no rule, becomes a doubt, and a single
// doubt prevents the verdict [NoneFound].
package check

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/escape"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/incident/trace"
)

// DefaultSkew is the largest difference that is assumed between the clocks of two hosts.
const DefaultSkew = time.Second

// ErrSeveralLogs is returned if a plain log or a history file is combined with other logs.
var ErrSeveralLogs = errors.New("plain logs and history files are checked one at a time")

// Options configures [Run]. With the zero value, everything is detected automatically.
type Options struct {
	Mapping Mapping
	// Layout is the format of timestamps, as in [time.Parse] or strftime.
	Layout string
	// Zone is the time zone of timestamps that do not specify one. If Zone is nil, such timestamps
	// are read as UTC, and mixing them with other timestamps is reported as a doubt.
	Zone *time.Location
	// Skew is the clock difference between hosts that the caller accepts. If it is nil, leases on
	// different hosts that overlap by up to DefaultSkew are reported as a doubt.
	Skew *time.Duration
	// Results holds the recorded results of a plain log, if the log does not include them.
	Results *trace.Log
}

// Run merges the logs and checks them together. If a log is unreadable, Run returns no report, and
// the error names the file and the line.
func Run(ctx context.Context, logs []*trace.Log, opts Options) (*Report, error) {
	for _, log := range logs {
		switch {
		case opts.Results == nil && !log.IsPlain() && !log.IsHistory():
			continue
		case len(logs) > 1:
			return nil, ErrSeveralLogs
		case log.IsHistory() && opts.Results == nil:
			return checkHistory(ctx, log)
		}
		return checkResults(ctx, log, opts.Results)
	}

	p := newParser(opts)
	for _, log := range logs {
		r := &reader{name: log.Name, times: newTimeParser(opts), mapping: opts.Mapping, rules: make(ruleCache)}
		p.sources[log.Name] = sourceOf(log.Name)
		p.severalSources = p.severalSources || p.sources[log.Name] != p.sources[logs[0].Name]
		before := len(p.events)
		if err := r.read(ctx, log, p.add); err != nil {
			return nil, err
		}
		p.report.Lines += r.lines
		if r.truncated || len(p.events) >= maxEvents {
			p.report.doubt(Truncated, "", fmt.Sprintf(
				"Only the first %d events were checked. Split the log by time or by lock.", maxEvents))
		} else if len(p.events) == before && len(logs) > 1 {
			p.report.doubt(MissingFact, "", escape.Quoted(log.Name)+" has no recognized events.")
		}
	}
	report := p.analyze().finish()
	if len(report.Problems) == 0 && report.hasDoubt(NoContention, MissingFact) {
		report.Suggestion = p.suggest()
	}
	return report, nil
}

var rotationSuffix = lazy(`(\.log)([.-][\d_-]+)?(\.gz)?$`)

// sourceOf returns a name that the rotated parts of one log have in common.
func sourceOf(file string) string { return rotationSuffix.get().ReplaceAllString(file, "$1") }

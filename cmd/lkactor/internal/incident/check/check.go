// Package check finds lock faults in logs.
//
// A log of another program goes through four steps:
//
//	reader.go      lines become entries, with a time and fields
//	parser.go      entries become events, by a [Mapping] or by fields with the standard names
//	leases.go      events, sorted by time, become leases
//	transition.go  consecutive leases of a lock are compared
//
// lkactor's own logs are run by the state machine instead (results.go), and its events are checked
// as they are (watch.go).
//
// The package never interprets the words of a message. Entries that are not events are only
// counted. Anything that does not add up, such as a release without a grant, becomes a doubt, and a
// single doubt prevents the verdict [NoneFound].
package check

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/escape"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/incident/trace"
)

// DefaultSkew is the largest difference that is assumed between the clocks of two hosts.
const DefaultSkew = time.Second

// ErrSeveralLogs is returned if one of lkactor's own logs is combined with other logs.
var ErrSeveralLogs = errors.New("plain logs, histories and watch output are checked one at a time")

// Options configures [Run]. With the zero value, Run reads fields with the standard names.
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
	if opts.Results != nil && opts.Results.IsHistory() {
		return nil, ErrSeveralLogs
	}
	for _, log := range logs {
		isOwnLog := opts.Results != nil || log.IsPlain() || log.IsHistory()
		if !isOwnLog {
			continue
		}
		switch {
		case len(logs) > 1:
			return nil, ErrSeveralLogs
		case log.IsHistory() && opts.Results != nil:
			return nil, ErrSeveralLogs
		case log.IsHistory():
			log.Zone = cmp.Or(opts.Zone, time.Local)
			return checkHistory(ctx, log)
		}
		return checkResults(ctx, log, opts.Results)
	}

	p := newParser(opts)
	for _, log := range logs {
		in := bufio.NewReader(log)
		if isWatch(in) {
			if len(logs) > 1 {
				return nil, ErrSeveralLogs
			}
			return checkWatch(ctx, log.Name, in)
		}

		r := &reader{name: log.Name, times: newTimeParser(opts), mapping: opts.Mapping}
		p.sources[log.Name] = sourceOf(log.Name)
		if p.sources[log.Name] != p.sources[logs[0].Name] {
			p.severalSources = true
		}
		before := len(p.events)
		if err := r.read(ctx, in, p.add); err != nil {
			return nil, err
		}
		p.report.Lines += r.lines

		if r.truncated || len(p.events) >= maxEvents {
			p.report.doubt(Truncated, "", fmt.Sprintf(
				"Only the first %d events were checked. Split the log by time or by lock.", maxEvents))
		} else if len(p.events) == before && len(logs) > 1 {
			p.report.doubt(MissingFact, "", escape.Quoted(log.Name)+" has no events.")
		}
	}
	if len(p.events) == 0 {
		p.report.doubt(NoEvents, "", "No line matches a --map event or has an \"event\" field with a standard value.",
			p.sample...)
	}
	return p.analyze().finish(), nil
}

var rotationSuffix = lazy(`(\.log)([.-][\d_-]+)?(\.gz)?$`)

// sourceOf returns a name that the rotated parts of one log have in common.
func sourceOf(file string) string { return rotationSuffix.get().ReplaceAllString(file, "$1") }

package incident

import (
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/incident/trace"
)

// This file determines the period that explain reads, and reports where the log does not cover it.
// A history has wall-clock times, and a plain log has integer timestamps.

const (
	// maxIdleTime is the longest time for which a running server records nothing, because even an
	// idle leader logs the wall-clock time every hour (E2).
	maxIdleTime = time.Hour
	// defaultPeriod is how much of a service's history is read without --from or --at.
	defaultPeriod = 24 * time.Hour
)

// parseTimes sets f.from and f.to.
func (f *explainFlags) parseTimes(cmd *cobra.Command, now time.Time) (err error) {
	if f.atText != "" {
		f.from, err = parseTime(f.atText, now, trace.Time{})
		if err != nil {
			return flagError(cmd, "at", err)
		}
		f.to = f.from
		return nil
	}
	f.from, err = parseTime(f.fromText, now, trace.Time{})
	if err != nil {
		return flagError(cmd, "from", err)
	}
	f.to, err = parseEnd(f.toText, now, f.from)
	if err != nil {
		return flagError(cmd, "to", err)
	}
	if f.from.IsWall() && f.to.IsWall() && isBefore(f.to, f.from) {
		return flagError(cmd, "to", fmt.Errorf("%s is before --from, which is %s", f.to, f.from))
	}
	return nil
}

// limitPeriod applies defaultPeriod.
func (f *explainFlags) limitPeriod(now time.Time) {
	end := now
	if f.to.Valid && f.to.Wall.Before(now) {
		end = f.to.Wall
	}
	f.from = trace.Time{Wall: end.Add(-defaultPeriod), Valid: true}
	f.limited = true
}

// announce says which times the history of a service covers.
func (f *explainFlags) announce(cmd *cobra.Command, log *trace.Log) {
	if !f.remote || !log.First.Valid {
		return
	}
	notice := fmt.Sprintf("lkactor: the history covers %s to %s", log.First, log.Latest)
	if f.limited && isBefore(log.First, f.from) {
		notice += fmt.Sprintf("; reading the 24 hours from %s (see --from)", f.from)
	}
	cli.PrintLine(cmd.ErrOrStderr(), notice)
}

// period returns the part of a history that is searched. The end is unset if it is not known.
func (f *explainFlags) period(log *trace.Log) (start, end trace.Time) {
	start = log.First
	if isBefore(start, f.from) {
		start = f.from
	}
	end = log.Latest
	if !end.Valid || isAfter(end, f.to) {
		end = f.to
	}
	return start, end
}

// searched returns the fraction of the period that has been searched, or 0 if that is unknown.
func (f *explainFlags) searched(log *trace.Log) float64 {
	start, end := f.period(log)
	if !start.Valid || !end.Valid || !end.Wall.After(start.Wall) {
		return log.Fraction()
	}
	return float64(log.Last.Wall.Sub(start.Wall)) / float64(end.Wall.Sub(start.Wall))
}

// covered returns the part of the requested period that log, which has been read, covers. If there
// is none, start is after end.
func (f *explainFlags) covered(log *trace.Log) (start, end trace.Time) {
	start, _ = f.period(log)
	if isAfter(log.Last, f.to) {
		return start, f.to
	}
	return start, log.Last
}

// checkLog returns an error unless explain can read log, and the time flags suit its kind.
func (f *explainFlags) checkLog(log *trace.Log) error {
	if !log.IsHistory() && !log.IsPlain() {
		return cli.Exitf(cli.ExitData, "%s:1: not a plain log or a history file", log.Name)
	}
	if !log.IsHistory() && (f.from.IsWall() || f.to.IsWall()) {
		return cli.Exitf(cli.ExitUsage, "--at, --from and --to must be integers, because %s is a plain log", log.Name)
	}
	if log.IsHistory() {
		return f.checkWallTimes()
	}
	return nil
}

// checkWallTimes returns an error unless the time flags suit a history.
func (f *explainFlags) checkWallTimes() error {
	isInteger := func(t trace.Time) bool { return t.Valid && !t.IsWall() }
	if isInteger(f.from) || isInteger(f.to) {
		return cli.Exitf(cli.ExitUsage,
			"in a history, a time must look like 03:12, 2h or 2026-03-01T03:12:00Z")
	}
	return nil
}

// each calls emit for each event, without filtering. It fails if the log does not cover any of the
// requested time.
func (f *explainFlags) each(cmd *cobra.Command, log *trace.Log, emit func(*trace.Event) error) error {
	var emitErr error
	isEmpty := true
	err := log.Run(cmd.Context(), func(e *trace.Event) error {
		isEmpty = false
		if !f.endsBefore(log) {
			emitErr = emit(e)
		}
		return emitErr
	})
	if emitErr != nil {
		return emitErr
	}
	if err != nil {
		return logError(cmd, err)
	}
	return f.checkCoverage(log, isEmpty)
}

// endsBefore reports whether the requested time ends before the log begins.
func (f *explainFlags) endsBefore(log *trace.Log) bool {
	return log.First.Valid && f.to.IsWall() && isAfter(log.First, f.to)
}

// checkCoverage returns an error if log, which has been read, does not cover any of the requested
// time. It adds a warning if log covers only a part. isEmpty says whether log had no events.
func (f *explainFlags) checkCoverage(log *trace.Log, isEmpty bool) error {
	if log.IsHistory() && !log.First.Valid {
		return cli.Exitf(cli.ExitFailed, "no member has a history that can be read; "+
			"it has been deleted, or switched off with 'lkactor serve --history=false' or, in an embedded engine, "+
			"with durable.Config.NoHistory")
	}
	if isEmpty && log.EndIsLost && !isAfter(log.Last, log.First) {
		return cli.Exitf(cli.ExitData, "no history file for that time could be read")
	}
	endsEarlier := isBefore(log.Last, f.from)
	// A history that ends shortly before the period may be complete, because an idle server records
	// nothing. That deserves only a warning.
	mayBeIdle := f.from.Wall.Sub(log.Last.Wall) <= maxIdleTime && !f.from.Wall.After(time.Now())
	switch {
	case endsEarlier && !log.IsHistory():
		return cli.Exitf(cli.ExitFailed, "%s ends at %s", log.Name, log.Last)
	case endsEarlier && log.EndIsLost:
		return cli.Exitf(cli.ExitFailed, "the state at %s is unknown, because the history cannot be read after %s",
			f.from, log.Last)
	case endsEarlier && !mayBeIdle:
		return cli.Exitf(cli.ExitFailed, "%s is after the history, which covers %s to %s",
			f.from, log.First, log.Last)
	case f.endsBefore(log):
		return cli.Exitf(cli.ExitFailed, "%s is before the history, which begins at %s", f.to, log.First)
	case f.from.IsWall() && isAfter(log.First, f.from) && !f.limited:
		log.Warnings = append(log.Warnings, "the history begins at "+log.First.String())
	}

	// A period with a start but no end lasts until now.
	outlastsLog := f.from.IsWall() && !f.to.Valid || f.to.IsWall() && isBefore(log.Last, f.to)
	// A member without a leader sends a warning. Otherwise a running service has sent all that it
	// has applied. Files cannot show whether their server is still running.
	isCurrent := f.remote && len(log.Warnings) == 0 && time.Since(log.Last.Wall) <= maxIdleTime
	switch {
	case log.EndIsLost && !isAfter(log.Last, f.to):
		log.Warnings = append(log.Warnings, "the history cannot be read after "+log.Last.String())
	case endsEarlier, outlastsLog && !isCurrent:
		log.Warnings = append(log.Warnings,
			fmt.Sprintf("the history ends at %s; after that, the server was idle, down or not recording here", log.Last))
	}
	return nil
}

// precedesWindow reports whether e is over before --from.
func (f *explainFlags) precedesWindow(e *trace.Event) bool {
	if e.Kind == trace.Gap {
		return isBefore(e.Expires, f.from)
	}
	return isBefore(e.At, f.from)
}

package incident

import (
	"fmt"
	"slices"

	"github.com/dustin/go-humanize/english"

	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/escape"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/incident/trace"
)

// A verdict is what explain has examined, and what it may conclude from that. It gives an all-clear
// only if it has no limits, and every warning from reading the log is a limit. An irregular input
// therefore needs no case of its own here.
type verdict struct {
	finding  finding
	from, to trace.Time // the part of the requested period that the log covers
	byRole   bool       // the service has left out any locks on which the user has no role
	limits   []string   // what could not be judged
}

// A finding is what the selected events show.
type finding int

const (
	noFinding finding = iota // the user has asked only for the events
	noMatch
	noChange
	onlyMoves
	noProblems
	someProblems
)

// String returns the verdict as lines, or "" if it has nothing to say.
func (v verdict) String() string { return v.headline() + v.describeLimits() }

func (v verdict) describeLimits() (text string) {
	if len(v.limits) > 0 {
		text += "Limits of this answer:\n"
	}
	for _, limit := range v.limits {
		text += "  - " + escape.Message(limit) + "\n"
	}
	return text
}

func (v verdict) headline() string {
	period := fmt.Sprintf("from %s to %s", v.from, v.to)
	if v.byRole {
		period += " on the locks that you may see"
	}
	switch {
	case v.finding == noFinding:
		return ""
	case isAfter(v.from, v.to):
		return "Inconclusive: the log does not reach this period.\n"
	case v.finding == noMatch:
		return "No event matches " + period + ".\n"
	case v.finding == noChange:
		return "Nothing changed " + period + ".\n"
	case v.finding == onlyMoves:
		return "Jobs only moved between queues " + period + " (see --moves).\n"
	case v.finding == someProblems:
		return "Problems found " + period + ".\n"
	case len(v.limits) > 0:
		return "Inconclusive: no problem shows " + period + ", but not everything could be judged.\n"
	}
	return "No problems found " + period + ".\n"
}

// An examination collects what a verdict depends on, while the log is read.
type examination struct {
	flags *explainFlags
	log   *trace.Log

	matched  int // the selected events, apart from hidden moves and those that are limits
	moves    int // the hidden moves
	problems int
	openRuns int // at the end of the period

	gaps, outages, unknownWriters, unknownLeases, unknownLocks tally
	sessionLocks                                               map[string]bool // the locks that --session has used so far
}

// A tally counts the limits of one kind, and describes the first.
type tally struct {
	count int
	first string
}

func (t *tally) add(format string, args ...any) {
	if t.count == 0 {
		t.first = fmt.Sprintf(format, args...)
	}
	t.count++
}

func (t tally) String() string {
	if t.count > 1 {
		return fmt.Sprintf("%s (and %d more like it)", t.first, t.count-1)
	}
	return t.first
}

func newExamination(f *explainFlags, log *trace.Log) *examination {
	return &examination{flags: f, log: log, sessionLocks: make(map[string]bool)}
}

// add notes the next event, whether or not it is selected.
func (x *examination) add(e *trace.Event) {
	f := x.flags
	involved := e.Involves(f.lock, f.client)
	if involved && f.client != "" {
		x.sessionLocks[e.Lock] = true
	}
	if f.precedesWindow(e) || isAfter(e.Start(), f.to) {
		return
	}

	// Without its writer, --session cannot select a write, and a plain log cannot show it as late.
	mayBeLate := involved && f.problems && e.Kind == trace.Wrote && !x.log.IsHistory()
	if e.HasUnknownWriter() && (x.sessionLocks[e.Lock] || mayBeLate) {
		x.unknownWriters.add("the job that used token %d of %s at %s is unknown, because its grant is not among "+
			"the last %d that were read", e.Token, escape.Terminal(e.Lock), e.At, trace.MaxOwners)
	}
	if involved && f.problems && e.MayBeLate() {
		x.unknownLeases.add("token %d of %s wrote at %s without a lease, and may have lost that long before; "+
			"pass --lock and an earlier --from to see how it ended", e.Token, escape.Terminal(e.Lock), e.At)
	}
	if f.problems && !involved && e.IsUnsent() && e.Involves("", f.client) {
		x.unknownLocks.add("runs of %s gave up in their client's backlog at %s, and their locks are not recorded",
			escape.Quoted(e.Client), e.At)
	}
	switch {
	case e.Kind == trace.Gap:
		x.gaps.add("from %s, %s", e.At, e.Text)
	case e.IsOutage() && (f.problems || !involved):
		x.outages.add("the service may have been down from %s to %s", e.Start(), e.At)
	case involved && f.hidesMove(e):
		x.moves++
	case involved:
		x.matched++
		if e.IsProblem() {
			x.problems++
		}
	}
}

// addJobs notes how the jobs went, once the log has been read.
func (x *examination) addJobs(r *jobReport) {
	x.problems += r.count()
	x.openRuns = r.open
}

// verdict returns the verdict once the log has been read. hasState says whether the selection has
// state from before the period, such as a lease, a wait or a pause.
func (x *examination) verdict(hasState bool) verdict {
	f := x.flags
	v := verdict{byRole: f.remote && f.lock == "", limits: slices.Clone(x.log.Warnings)}
	v.from, v.to = f.covered(x.log)
	for _, t := range []tally{x.gaps, x.outages, x.unknownWriters, x.unknownLeases, x.unknownLocks} {
		if t.count > 0 {
			v.limits = append(v.limits, t.String())
		}
	}

	// Files cannot show whether their server is still running, or has crashed a moment ago.
	if x.openRuns > 0 && !f.remote && (!f.to.Valid || isBefore(x.log.Last, f.to)) {
		v.limits = append(v.limits, fmt.Sprintf("the history does not say how %s ended, which had begun by %s",
			english.Plural(x.openRuns, "run", ""), x.log.Last))
	}

	// If a name matches nothing in the period, it is misspelled or its job never ran. Neither must
	// get an all-clear.
	hasSubject := f.lock == "" && f.client == "" || x.matched > 0 || x.moves > 0 || hasState
	switch {
	case f.problems && x.problems > 0:
		v.finding = someProblems
	case f.problems && hasSubject:
		v.finding = noProblems
	case x.matched > 0:
		v.finding = noFinding
	case x.moves > 0:
		v.finding = onlyMoves
	case hasState && x.gaps.count == 0:
		v.finding = noChange
	default:
		v.finding = noMatch
	}
	return v
}

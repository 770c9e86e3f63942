package check

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/escape"
)

// logDelay is how long after an action a client may log it. The next holder's grant often appears
// just before the release that allowed it.
const logDelay = 100 * time.Millisecond

// maxSuspects is the number of clocks that are tested for an offset.
const maxSuspects = 10

// A transition is a pair of consecutive leases with different owners. They must not overlap.
type transition struct {
	from, to *hold
	expires  time.Time // the first lease's expiry at the time the second started
}

// overlaps reports whether the first owner still acted as the holder after the second lease
// started. Equal timestamps in different files count as an overlap, because their order is unknown.
func (h transition) overlaps() bool {
	return h.from.last.seq > h.to.start.seq || h.gap() == 0 && h.from.last.File != h.to.start.File
}

// overlap returns how long both leases lasted at once.
func (h transition) overlap() time.Duration {
	if h.to.end != nil || !h.to.hasGrant() {
		// If the leases happened in the opposite order, the overlap may be smaller.
		return min(-h.gap(), h.to.last.time.Sub(h.from.start.time))
	}
	return -h.gap()
}

// gap returns the time from the end of the first lease to the start of the second.
func (h transition) gap() time.Duration { return h.to.start.time.Sub(h.from.last.time) }

func (h transition) expired() bool { return !h.expires.IsZero() && !h.to.start.time.Before(h.expires) }

func (h transition) crossesClocks() bool { return h.from.start.clock != h.to.start.clock }

// mayCrossClocks is like crossesClocks, but also reports true if the clocks are unknown. One file
// may combine the logs of several hosts.
func (h transition) mayCrossClocks() bool { return h.crossesClocks() || h.from.start.clock == "" }

func (l *hold) length() time.Duration { return l.last.time.Sub(l.start.time) }

// checkTransitions checks each transition, and records whether any lock was contended.
func (a *analysis) checkTransitions() {
	// A finding shows only its first occurrence, so start with the longest overlaps. They are the
	// least likely to be timing errors.
	slices.SortStableFunc(a.transitions, func(x, y transition) int {
		return cmp.Compare(max(y.overlap(), 0), max(x.overlap(), 0))
	})
	skewed := a.findSkew()
	for _, h := range a.transitions {
		switch {
		case h.overlaps() && skewed(h):
		case h.overlaps():
			a.checkOverlap(h)
		case h.to.hasGrant():
			a.checkEnding(h)
		}
	}
	a.report.contended = slices.ContainsFunc(a.transitions, func(h transition) bool { return h.to.hasGrant() })
}

// uncertainty returns the possible error between the timestamps of two leases.
func (a *analysis) uncertainty(h transition) time.Duration {
	d := a.resolution + logDelay
	if h.mayCrossClocks() {
		d += a.skew()
	}
	return d
}

// checkOverlap classifies two leases that overlap in the log:
//
//	from  |-------------|
//	to              |----------|
//	                <---> overlap
//
// The overlap is a problem if timing errors cannot explain it. It is accepted if it is small
// compared with both leases, and either the timestamps are equal or --skew covers it. Any other
// overlap is a doubt.
func (a *analysis) checkOverlap(h transition) {
	from, to, lock := h.from, h.to, h.to.start.lock
	overlap, shorter := h.overlap(), from.length()
	if to.end != nil || !to.hasGrant() {
		shorter = min(shorter, to.length())
	}
	var accepted time.Duration
	if a.opts.Skew != nil {
		accepted = *a.opts.Skew
		if !h.mayCrossClocks() {
			accepted = min(accepted, logDelay)
		}
	}
	if from.end != nil && overlap <= accepted && 4*overlap < shorter {
		return
	}
	certain := overlap > a.uncertainty(h)

	first, second := escape.Quoted(from.start.owner), escape.Quoted(to.start.owner)
	f := Finding{Kind: TwoHolders, Lock: lock, Lines: []Line{from.start.Line, to.start.Line, from.last.Line}}
	f.Message = fmt.Sprintf("%s was granted the lock while %s held it, and %[2]s still acted as the holder%s later.",
		second, first, a.span(-h.gap()))
	if !to.hasGrant() {
		f.Kind, f.Message = NotHolder, fmt.Sprintf("%s acted as the holder while %s held the lock.", second, first)
	} else if h.expired() {
		f.Message += " The first lease had expired."
	}
	if !certain {
		f.Message += " Timing errors could explain this; --skew says how much to accept."
		if h.mayCrossClocks() && a.opts.Skew == nil {
			f.Message += " If all logs come from one host, use --skew 0."
		}
	}
	a.addConflict(certain, h, f)
}

// checkEnding checks how the first lease of a transition ended, if there is no overlap.
func (a *analysis) checkEnding(h transition) {
	from, grant := h.from, h.to.start
	l, first, second := a.locks[grant.lock], escape.Quoted(from.start.owner), escape.Quoted(grant.owner)
	f := Finding{Kind: NoRelease, Lock: grant.lock, Lines: []Line{from.last.Line, grant.Line}}
	early, certain := h.expires.Sub(grant.time), false
	switch {
	case from.end != nil:
		return
	case !h.expires.IsZero() && early > logDelay+a.resolution:
		// The finding rests on the absence of a release, so all releases must have been understood.
		seesReleases := l.inferred || a.report.Events[string(released)] > 0
		complete := seesReleases && !l.hasOrphans && !a.report.hasDoubt(MissingFact, UnknownEvent)
		f.Kind = EarlyGrant
		certain = complete && early > a.uncertainty(h)
		f.Message = fmt.Sprintf("%s was granted the lock%s before the lease of %s expired, and the log "+
			"shows no release.", second, a.span(early), first)
	case h.expired() && a.vanished(h):
		a.report.note("A lease expired, and no later line names its owner. The log cannot show whether it kept running.")
		return
	default:
		f.Message = fmt.Sprintf("%s was granted the lock, but the log shows no release by %s. "+
			"It may have crashed, or it may have been still running.", second, first)
	}
	a.addConflict(certain, h, f)
}

// vanished reports whether the first lease was inferred from an attempt, and no line names its
// owner after it expired. In a server's log of attempts, that is how a crash appears.
func (a *analysis) vanished(h transition) bool {
	last := a.lastNamed[h.from.start.owner]
	// The files may have been read in any order, so lastNamed is complete only for a single file.
	return h.from.start.kind == tried && len(a.sources) == 1 && !last.IsZero() && !last.After(h.expires)
}

// addConflict adds a finding about a transition. If both leases are shared, it is only a doubt.
func (a *analysis) addConflict(certain bool, h transition, f Finding) {
	if certain && h.from.start.shared && h.to.start.shared {
		f.Message += " But the lock may allow several holders."
		certain = false
	}
	a.addFault(certain, f)
}

// addFault adds a finding. If the order of the events is unknown, it is only a doubt.
func (a *analysis) addFault(certain bool, f Finding) {
	a.report.add(certain && !a.unordered, f)
}

// findSkew reports the hosts whose clocks have a constant offset, and returns a function that
// reports whether an offset explains an overlap.
func (a *analysis) findSkew() func(transition) bool {
	byClock := make(map[string][]transition) // the overlaps that involve each clock
	for _, h := range a.transitions {
		if h.crossesClocks() && h.from.end != nil && h.to.hasGrant() && -h.gap() > logDelay && !h.expired() {
			from, to := h.from.start.clock, h.to.start.clock
			byClock[from], byClock[to] = append(byClock[from], h), append(byClock[to], h)
		}
	}
	clocks := slices.Sorted(maps.Keys(byClock))
	slices.SortStableFunc(clocks, func(x, y string) int { return len(byClock[y]) - len(byClock[x]) })
	explained := make(map[transition]bool)
	for _, clock := range clocks[:min(len(clocks), maxSuspects)] {
		overlaps := byClock[clock]
		// Leases that start almost together suggest a real fault, not a clock offset.
		isOpen := func(h transition) bool {
			return !explained[h] && h.to.start.time.Sub(h.from.start.time) > h.from.length()/10
		}
		if len(overlaps) < 2 || !slices.ContainsFunc(overlaps, isOpen) {
			continue
		}
		var ahead, behind time.Duration // the smallest offsets that would remove all these overlaps
		for _, h := range overlaps {
			own, other := h.from, h.to
			if own.start.clock != clock {
				own, other = other, own
			}
			ahead = max(ahead, own.last.time.Sub(other.start.time))
			behind = max(behind, other.last.time.Sub(own.start.time))
		}
		offset, direction := ahead, "ahead"
		if behind < ahead {
			offset, direction = -behind, "behind"
		}
		if a.opts.Skew != nil && offset.Abs() <= *a.opts.Skew || !a.fitsOffset(clock, offset) {
			continue
		}
		a.report.doubt(ClockSkew, "", fmt.Sprintf("The clock of %s is probably %s by at least%s. That explains "+
			"%d overlapping handoffs, and fits the others. Fix the clock and check again.",
			escape.Quoted(clock), direction, a.span(offset.Abs()), len(overlaps)),
			overlaps[0].to.start.Line, overlaps[0].from.last.Line)
		for _, h := range overlaps {
			explained[h] = true
		}
	}
	// If one clock is wrong, others may be too. An overlap between two hosts is then also treated
	// as explained if each of them is involved in more than one overlap.
	return func(h transition) bool {
		return explained[h] || len(explained) > 0 && h.crossesClocks() &&
			min(len(byClock[h.from.start.clock]), len(byClock[h.to.start.clock])) > 1
	}
}

// fitsOffset reports whether correcting clock by offset removes all overlaps between its leases and
// those of other hosts. It also requires a lock to pass both to and from that host.
func (a *analysis) fitsOffset(clock string, offset time.Duration) bool {
	corrected := func(l *hold, e *event) time.Time {
		if l.start.clock == clock {
			return e.time.Add(-offset)
		}
		return e.time
	}
	slices.SortStableFunc(a.holds, func(x, y *hold) int {
		return cmp.Or(cmp.Compare(x.start.lock, y.start.lock), corrected(x, x.start).Compare(corrected(y, y.start)))
	})
	directions := make(map[bool]bool)
	for i := 1; i < len(a.holds); i++ {
		from, to := a.holds[i-1], a.holds[i]
		if from.start.lock == to.start.lock && (from.start.clock == clock) != (to.start.clock == clock) {
			if corrected(from, from.last).Sub(corrected(to, to.start)) > logDelay+a.resolution {
				return false
			}
			directions[to.start.clock == clock] = true
		}
	}
	return len(directions) == 2
}

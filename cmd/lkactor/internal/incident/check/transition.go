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
func (t transition) overlaps() bool {
	orderUnknown := t.gap() == 0 && t.from.last.File != t.to.start.File
	return orderUnknown || t.from.last.seq > t.to.start.seq
}

// overlap returns how long both leases lasted at once.
func (t transition) overlap() time.Duration {
	if t.to.end != nil || !t.to.hasGrant() {
		// If the leases happened in the opposite order, the overlap may be smaller.
		return min(-t.gap(), t.to.last.time.Sub(t.from.start.time))
	}
	return -t.gap()
}

// gap returns the time from the end of the first lease to the start of the second.
func (t transition) gap() time.Duration { return t.to.start.time.Sub(t.from.last.time) }

func (t transition) expired() bool { return !t.expires.IsZero() && !t.to.start.time.Before(t.expires) }

func (t transition) crossesClocks() bool { return t.from.start.clock != t.to.start.clock }

// mayCrossClocks is like crossesClocks, but also reports true if the clocks are unknown. One file
// may combine the logs of several hosts.
func (t transition) mayCrossClocks() bool { return t.crossesClocks() || t.from.start.clock == "" }

// checkTransitions checks each transition, and records whether any lock was contended.
func (a *analysis) checkTransitions() {
	// A finding shows only its first occurrence, so start with the longest overlaps. They are the
	// least likely to be timing errors.
	slices.SortStableFunc(a.transitions, func(x, y transition) int {
		return cmp.Compare(max(y.overlap(), 0), max(x.overlap(), 0))
	})
	skewed := a.findSkew()
	for _, t := range a.transitions {
		switch {
		case t.overlaps():
			if !skewed(t) {
				a.checkOverlap(t)
			}
		case t.to.hasGrant():
			a.checkEnding(t)
		}
	}
	a.report.contended = slices.ContainsFunc(a.transitions, func(t transition) bool {
		return t.to.hasGrant()
	})
}

// uncertainty returns the possible error between the timestamps of two leases.
func (a *analysis) uncertainty(t transition) time.Duration {
	d := a.resolution + logDelay
	if t.mayCrossClocks() {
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
func (a *analysis) checkOverlap(t transition) {
	from := t.from
	to := t.to
	lock := t.to.start.lock
	overlap := t.overlap()
	shorter := from.length()
	if to.end != nil || !to.hasGrant() {
		shorter = min(shorter, to.length())
	}

	var accepted time.Duration
	if a.opts.Skew != nil {
		accepted = *a.opts.Skew
		if !t.mayCrossClocks() {
			accepted = min(accepted, logDelay)
		}
	}
	isSmall := 4*overlap < shorter
	if from.end != nil && isSmall && overlap <= accepted {
		return
	}
	certain := overlap > a.uncertainty(t)

	first := escape.Quoted(from.start.owner)
	second := escape.Quoted(to.start.owner)
	f := Finding{Kind: TwoHolders, Lock: lock, Lines: []Line{from.start.Line, to.start.Line, from.last.Line}}
	f.Message = fmt.Sprintf("%s was granted the lock while %s held it, and %[2]s still acted as the holder%s later.",
		second, first, a.span(-t.gap()))
	if !to.hasGrant() {
		f.Kind = NotHolder
		f.Message = fmt.Sprintf("%s acted as the holder while %s held the lock.", second, first)
	} else if t.expired() {
		f.Message += " The first lease had expired."
	}
	if !certain {
		f.Message += " Timing errors could explain this; --skew says how much to accept."
		if t.mayCrossClocks() && a.opts.Skew == nil {
			f.Message += " If all logs come from one host, use --skew 0."
		}
	}
	a.addConflict(certain, t, f)
}

// checkEnding checks how the first lease of a transition ended, if there is no overlap.
func (a *analysis) checkEnding(t transition) {
	from := t.from
	grant := t.to.start
	l := a.locks[grant.lock]
	first := escape.Quoted(from.start.owner)
	second := escape.Quoted(grant.owner)
	f := Finding{Kind: NoRelease, Lock: grant.lock, Lines: []Line{from.last.Line, grant.Line}}
	early := t.expires.Sub(grant.time)
	certain := false
	switch {
	case from.end != nil:
		return
	case !t.expires.IsZero() && early > logDelay+a.resolution:
		// The finding rests on the absence of a release, so all releases must have been understood.
		seesReleases := l.inferred || a.report.Events[string(released)] > 0
		complete := seesReleases && !l.hasOrphans && !a.report.hasDoubt(MissingFact, UnknownEvent)
		f.Kind = EarlyGrant
		certain = complete && early > a.uncertainty(t)
		f.Message = fmt.Sprintf("%s was granted the lock%s before the lease of %s expired, and the log "+
			"shows no release.", second, a.span(early), first)
	case t.expired() && a.vanished(t):
		a.report.note("A lease expired, and no later line names its owner. " +
			"The log cannot show whether it kept running.")
		return
	default:
		f.Message = fmt.Sprintf("%s was granted the lock, but the log shows no release by %s. "+
			"It may have crashed, or it may have been still running.", second, first)
	}
	a.addConflict(certain, t, f)
}

// vanished reports whether the first lease was inferred from an attempt, and no line names its
// owner after it expired. In a server's log of attempts, that is how a crash appears.
func (a *analysis) vanished(t transition) bool {
	last := a.lastNamed[t.from.start.owner]
	// The files may have been read in any order, so lastNamed is complete only for a single file.
	if t.from.start.kind != tried || len(a.sources) != 1 {
		return false
	}
	return !last.IsZero() && !last.After(t.expires)
}

// addConflict adds a finding about a transition. If both leases are shared, it is only a doubt.
func (a *analysis) addConflict(certain bool, t transition, f Finding) {
	if certain && t.from.start.shared && t.to.start.shared {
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
	for _, t := range a.transitions {
		isHandoff := t.from.end != nil && t.to.hasGrant() && !t.expired()
		if isHandoff && t.crossesClocks() && -t.gap() > logDelay {
			from := t.from.start.clock
			to := t.to.start.clock
			byClock[from] = append(byClock[from], t)
			byClock[to] = append(byClock[to], t)
		}
	}

	clocks := slices.Sorted(maps.Keys(byClock))
	slices.SortStableFunc(clocks, func(x, y string) int { return len(byClock[y]) - len(byClock[x]) })
	explained := make(map[transition]bool)
	for _, clock := range clocks[:min(len(clocks), maxSuspects)] {
		overlaps := byClock[clock]
		// Leases that start almost together suggest a real fault, not a clock offset.
		isOpen := func(t transition) bool {
			startsApart := t.to.start.time.Sub(t.from.start.time) > t.from.length()/10
			return !explained[t] && startsApart
		}
		if len(overlaps) < 2 || !slices.ContainsFunc(overlaps, isOpen) {
			continue
		}

		offset, direction := smallestOffset(clock, overlaps)
		accepted := a.opts.Skew != nil && offset.Abs() <= *a.opts.Skew
		if accepted {
			continue
		}
		if !a.fitsOffset(clock, offset) {
			continue
		}
		message := fmt.Sprintf("The clock of %s is probably %s by at least%s. That explains "+
			"%d overlapping handoffs, and fits the others. Fix the clock and check again.",
			escape.Quoted(clock), direction, a.span(offset.Abs()), len(overlaps))
		a.report.doubt(ClockSkew, "", message, overlaps[0].to.start.Line, overlaps[0].from.last.Line)
		for _, t := range overlaps {
			explained[t] = true
		}
	}

	// If one clock is wrong, others may be too. An overlap between two hosts is then also treated
	// as explained if each of them is involved in more than one overlap.
	return func(t transition) bool {
		if explained[t] {
			return true
		}
		if len(explained) == 0 || !t.crossesClocks() {
			return false
		}
		return len(byClock[t.from.start.clock]) > 1 && len(byClock[t.to.start.clock]) > 1
	}
}

// smallestOffset returns the smallest offset of clock that would remove all the overlaps, and its
// direction as a word.
func smallestOffset(clock string, overlaps []transition) (offset time.Duration, direction string) {
	var ahead, behind time.Duration
	for _, t := range overlaps {
		own := t.from
		other := t.to
		if own.start.clock != clock {
			own, other = other, own
		}
		ahead = max(ahead, own.last.time.Sub(other.start.time))
		behind = max(behind, other.last.time.Sub(own.start.time))
	}
	if behind < ahead {
		return -behind, "behind"
	}
	return ahead, "ahead"
}

// fitsOffset reports whether correcting clock by offset removes all overlaps between its leases and
// those of other hosts. It also requires a lock to pass both to and from that host.
func (a *analysis) fitsOffset(clock string, offset time.Duration) bool {
	corrected := func(h *hold, e *event) time.Time {
		if h.start.clock == clock {
			return e.time.Add(-offset)
		}
		return e.time
	}
	slices.SortStableFunc(a.holds, func(x, y *hold) int {
		byLock := cmp.Compare(x.start.lock, y.start.lock)
		byTime := corrected(x, x.start).Compare(corrected(y, y.start))
		return cmp.Or(byLock, byTime)
	})

	var passesToHost, passesFromHost bool
	for i := 1; i < len(a.holds); i++ {
		from := a.holds[i-1]
		to := a.holds[i]
		involvesClock := (from.start.clock == clock) != (to.start.clock == clock)
		if from.start.lock != to.start.lock || !involvesClock {
			continue
		}
		overlap := corrected(from, from.last).Sub(corrected(to, to.start))
		if overlap > logDelay+a.resolution {
			return false
		}
		if to.start.clock == clock {
			passesToHost = true
		} else {
			passesFromHost = true
		}
	}
	return passesToHost && passesFromHost
}

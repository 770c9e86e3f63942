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

// A handover is a pair of leases of different owners that must not overlap.
type handover struct {
	from, to *hold
	expires  time.Time // the expiry of from when to started
}

// overlaps reports whether the first owner still acted as the holder after the second started.
func (h handover) overlaps() bool { return h.from.last.seq > h.to.start.seq }

// gap returns the time from the end of the first lease to the start of the second.
func (h handover) gap() time.Duration { return h.to.start.time.Sub(h.from.last.time) }

func (h handover) expired() bool { return !h.expires.IsZero() && !h.to.start.time.Before(h.expires) }

func (h handover) crossesClocks() bool { return h.from.start.clock != h.to.start.clock }

func (l *hold) length() time.Duration { return l.last.time.Sub(l.start.time) }

// checkHandovers judges each hand-over, and whether there were any to judge.
func (a *analysis) checkHandovers() {
	skewed := a.findSkew()
	for _, h := range a.handovers {
		switch {
		case h.overlaps() && skewed[h]:
		case h.overlaps():
			a.checkOverlap(h)
		case h.to.hasGrant():
			a.checkEnding(h)
		}
	}
	a.report.contended = slices.ContainsFunc(a.handovers, func(h handover) bool { return h.to.hasGrant() })
}

// uncertainty returns how far the timestamps of two leases may be off against each other.
func (a *analysis) uncertainty(h handover) time.Duration {
	d := a.resolution
	if !h.from.last.exact {
		d += logDelay
	}
	if h.crossesClocks() {
		d += a.skew()
	}
	return d
}

// checkOverlap judges two leases that overlap in the log:
//
//	from  |-------------|
//	to              |----------|
//	                <---> overlap
//
// It is a problem if timing errors cannot explain it. It is accepted if it looks like a release
// that was logged late: brief, and small compared with both leases. Anything else is a doubt.
func (a *analysis) checkOverlap(h handover) {
	from, to, lock := h.from, h.to, h.to.start.lock
	overlap, shorter := -h.gap(), from.length()
	if to.end != nil || !to.hasGrant() {
		// The leases may also have happened in the opposite order.
		overlap, shorter = min(overlap, to.last.time.Sub(from.start.time)), min(shorter, to.length())
	}
	accepted := logDelay
	if h.crossesClocks() && a.opts.Skew != nil {
		accepted += *a.opts.Skew + a.resolution
	}
	certain := overlap > a.uncertainty(h)
	if !certain && from.end != nil && overlap <= accepted && 4*overlap < shorter {
		if overlap > 0 {
			a.report.note(fmt.Sprintf("Overlaps of up to %v at a hand-over were attributed to timing.", accepted))
		}
		return
	}

	first, second := escape.Quoted(from.start.owner), escape.Quoted(to.start.owner)
	f := Finding{Kind: TwoHolders, Lock: lock, Lines: []Line{from.start.Line, to.start.Line, from.last.Line}}
	f.Message = fmt.Sprintf("%s was granted the lock while %s held it, and %[2]s still acted as the holder%s later.",
		second, first, a.span(-h.gap()))
	switch {
	case !to.hasGrant():
		f.Kind, f.Message = NotHolder, fmt.Sprintf("%s acted as the holder while %s held the lock.", second, first)
	case h.expired():
		f.Message = fmt.Sprintf("The lease of %s expired and %s was granted the lock, but %[1]s still acted "+
			"as the holder%[3]s later.", first, second, a.span(-h.gap()))
	}
	if h.expired() && from.last.kind == released && to.last.seq > from.last.seq {
		f.Message += " Its release may have freed the new lease."
	}
	switch {
	case !certain && h.crossesClocks():
		f.Message += " Their clocks may differ by that much; --skew says how much to accept."
	case !certain:
		f.Message += " Delayed or coarse timestamps could explain this."
	case from.start.guessed && !a.locks[lock].unbalanced:
		f.Message, certain = f.Message+" But grants and releases alternate, so the owners may be misread.", false
	}
	a.addFault(certain, f)
}

// checkEnding judges a hand-over without an overlap by how the first lease ended.
func (a *analysis) checkEnding(h handover) {
	from, grant := h.from, h.to.start
	l, first, second := a.locks[grant.lock], escape.Quoted(from.start.owner), escape.Quoted(grant.owner)
	f := Finding{Kind: NoRelease, Lock: grant.lock, Lines: []Line{from.last.Line, grant.Line}}
	early, certain := h.expires.Sub(grant.time), false
	switch {
	case from.end != nil:
		return
	case !h.expires.IsZero() && early > logDelay+a.resolution:
		f.Kind, certain = EarlyGrant, early > a.uncertainty(h) && !l.hasOrphans &&
			(l.inferred || a.report.Events[string(released)]+a.report.Events[string(releasing)] > 0)
		f.Message = fmt.Sprintf("%s was granted the lock%s before the lease of %s expired, and the log "+
			"shows no release.", second, a.span(early), first)
	case h.expired() && from.last.conn != "" && !a.redis.seen[hostOf(from.last.conn)].After(h.expires):
		a.report.note("A key expired, and its owner's host sent no further commands. It is assumed to have crashed.")
		return
	default:
		f.Message = fmt.Sprintf("%s was granted the lock, but the log shows no release by %s. "+
			"It may have crashed, or it may have been still running.", second, first)
	}
	a.addFault(certain, f)
}

// addFault adds a finding, which is never certain if the lock has no name.
func (a *analysis) addFault(certain bool, f Finding) {
	if f.Lock == unnamed && f.Kind != NoRelease {
		certain = false
		a.report.doubt(MissingFact, "", "The log does not name the lock, so these may be different locks. "+
			"If there is only one, add --map lock==NAME.")
	}
	a.report.add(certain && !a.unordered, f)
}

// findSkew looks for a host whose clock has a constant offset, and returns the overlapping
// hand-overs that the offset explains.
//
// If a clock is ahead by d, each hand-over from that host appears to overlap by up to d, and each
// hand-over to it has a gap of at least d. If it is behind, the directions are swapped.
func (a *analysis) findSkew() map[handover]bool {
	type hypothesis struct{ clock, direction string }
	overlapping := make(map[hypothesis][]handover)
	opposite := make(map[hypothesis][]handover)
	for _, h := range a.handovers {
		if !h.crossesClocks() || h.from.end == nil || !h.to.hasGrant() {
			continue
		}
		from, to := h.from.start.clock, h.to.start.clock
		for _, k := range []hypothesis{{to, "ahead"}, {from, "behind"}} {
			opposite[k] = append(opposite[k], h)
		}
		// Leases that start together, or follow an expiry, look like real faults.
		if -h.gap() > logDelay && -h.gap() < h.from.length()*9/10 && !h.expired() {
			for _, k := range []hypothesis{{from, "ahead"}, {to, "behind"}} {
				overlapping[k] = append(overlapping[k], h)
			}
		}
	}
	byGap := func(x, y handover) int { return cmp.Compare(x.gap(), y.gap()) }
	for _, k := range slices.SortedFunc(maps.Keys(overlapping), func(x, y hypothesis) int {
		return cmp.Or(len(overlapping[y])-len(overlapping[x]),
			cmp.Compare(x.direction, y.direction), cmp.Compare(x.clock, y.clock))
	}) {
		if len(overlapping[k]) < 2 || len(opposite[k]) == 0 {
			continue
		}
		worst, closest := slices.MinFunc(overlapping[k], byGap), slices.MinFunc(opposite[k], byGap)
		least, most := -worst.gap(), closest.gap()
		if least > most+a.resolution || a.opts.Skew != nil && least <= *a.opts.Skew {
			continue
		}
		a.report.doubt(ClockSkew, "", fmt.Sprintf("The clock of %s is probably %s by%s to%s. That explains %d "+
			"overlapping hand-overs, and fits %d in the other direction. Fix the clock and check again.",
			escape.Quoted(k.clock), k.direction, a.span(min(least, most)), a.span(max(least, most)),
			len(overlapping[k]), len(opposite[k])),
			worst.to.start.Line, worst.from.last.Line, closest.from.last.Line, closest.to.start.Line)
		explained := make(map[handover]bool)
		for _, h := range overlapping[k] {
			explained[h] = true
		}
		return explained
	}
	return nil
}

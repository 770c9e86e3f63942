package check

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/escape"
)

const (
	// minDeadlock is the shortest failed wait that suggests a deadlock instead of a try-lock.
	minDeadlock = time.Second
	// A gap of more than maxPause before a file's first event suggests a different time zone.
	maxPause = 20 * time.Minute
)

// maxSpan is the longest period in which timestamps of each form can be ordered.
var maxSpan = [...]time.Duration{noDate: 12 * time.Hour, noYear: 180 * 24 * time.Hour, fullDate: math.MaxInt64}

// A hold is a lease as the log shows it: the time in which an owner acted as the holder.
type hold struct {
	start   *event    // the grant or, if the log has none, the first other event
	last    *event    // the latest sign that the owner held the lock
	end     *event    // the release or loss, if any
	expires time.Time // zero if unknown
	ttl     time.Duration
	depth   int // grants minus releases; a reentrant lock can exceed 1
}

func (h *hold) hasGrant() bool {
	return h.start.kind == granted || h.start.kind == tried
}

func (h *hold) expiredAt(t time.Time) bool { return !h.expires.IsZero() && !t.Before(h.expires) }

func (h *hold) length() time.Duration { return h.last.time.Sub(h.start.time) }

// lockState is what is known about one lock.
type lockState struct {
	leases map[string]*hold // each owner's latest
	latest *hold

	topGrant    *event         // the grant with the highest token
	topWrite    *event         // the write with the highest token
	tokens      map[int64]bool // all that have been granted
	lastRefusal *event
	inferred    bool // grants are inferred from attempts
	hasOrphans  bool // an event belongs to no grant, so owners may be misidentified
}

// allowsNoOwner reports whether e may omit its owner. In a server's log of attempts, a release or a
// renewal affects the current holder. l may be nil.
func (l *lockState) allowsNoOwner(e *event) bool {
	affectsHolder := e.kind == released || e.kind == renewed
	return affectsHolder && l != nil && l.inferred
}

// isFirstOwnerRetrying reports whether the attempt e comes from the lock's only owner so far, which
// has done nothing since its previous attempt. l.latest must not be nil.
func (l *lockState) isFirstOwnerRetrying(e *event) bool {
	isOnlyOwner := len(l.leases) == 1 && l.latest.start.owner == e.owner
	return isOnlyOwner && l.latest.last == l.latest.start
}

// An analysis finds faults in a sequence of events.
type analysis struct {
	*parser
	locks       map[string]*lockState
	waiting     map[string]*event // by owner
	lastLock    map[string]string // by owner: the lock that it was granted last
	holds       []*hold
	transitions []transition
	resolution  time.Duration // of the timestamps, if it is as coarse as a second
	unordered   bool          // the order of the events is a guess, so nothing is proven
	deadlock    *Finding      // nil unless the log reports a deadlock
	deadlockAt  time.Time     // the time of the latest one
}

// analyze completes the parser's report.
func (p *parser) analyze() *Report {
	a := &analysis{
		parser:   p,
		locks:    make(map[string]*lockState),
		waiting:  make(map[string]*event),
		lastLock: make(map[string]string),
	}
	a.sortEvents()
	for _, e := range p.events {
		if e.kind == deadlocked {
			a.mentionDeadlock(e)
		} else {
			a.apply(e)
		}
	}
	a.checkEnd()
	a.checkTransitions()
	return p.report
}

// sortEvents puts the events in time order. If their timestamps are not comparable, it keeps the
// order of the lines and treats the events as a second apart.
func (a *analysis) sortEvents() {
	ordered := a.checkTimestamps()
	if ordered {
		slices.SortStableFunc(a.events, func(x, y *event) int { return x.time.Compare(y.time) })
	}

	started := make(map[string]bool) // by source
	for i, e := range a.events {
		e.seq = i
		source := a.sources[e.File]
		startsSource := i > 0 && !started[source]
		started[source] = true
		if !ordered {
			e.time = time.Unix(int64(i), 0)
			e.ttl = 0
			a.resolution = time.Second
		} else if startsSource && e.zone == "" && e.time.Sub(a.events[i-1].time) > maxPause {
			a.report.doubt(AmbiguousTime, "", "One file starts long after the others, so its time zone may "+
				"differ. If it does not, confirm the zone with --zone.", a.events[i-1].Line, e.Line)
		}
	}

	cannotMerge := !ordered && len(a.sources) > 1
	a.unordered = cannotMerge || a.report.hasDoubt(AmbiguousTime)
}

// checkTimestamps reports whether the timestamps of the events are comparable. It also sets
// a.resolution and records any doubts about the timestamps.
func (a *analysis) checkTimestamps() bool {
	var first, previous *event
	seen := make(map[[2]string]bool) // by file and owner
	ordered := true
	a.resolution = time.Second
	for _, e := range a.events {
		if e.kind == deadlocked || e.kind == queued || e.kind == refused {
			continue
		}
		if first == nil {
			first = e
		}

		if e.form == noTimestamp || e.form != first.form {
			ordered = false
			a.report.doubt(NoTimestamps, "", "Timestamps are missing or differ in form, so only the order of "+
				"the lines was used. That can show a fault, but not rule one out. Add timestamps to the log, or "+
				"see --time and --map time=SOURCE.", e.Line)
		}
		if ordered && e.zone != first.zone {
			a.report.doubt(AmbiguousTime, "", "These timestamps may be in different zones. See --zone.",
				first.Line, e.Line)
		} else if ordered && e.time.Sub(first.time).Abs() > maxSpan[e.form] {
			a.report.doubt(AmbiguousTime, "", "Without full dates, the order of these lines is unknown.",
				first.Line, e.Line)
		}
		if e.time.Nanosecond() != 0 {
			a.resolution = 0
		}

		// Time also goes backward where two logs were concatenated. To allow for that, report a
		// jump only if the owner has already appeared in this file.
		key := [2]string{e.File, e.owner}
		continuesLog := seen[key] && previous.File == e.File
		if ordered && continuesLog && previous.time.Sub(e.time) > a.skew() {
			a.report.doubt(ClockSkew, "", "The order of the lines contradicts their timestamps, which were "+
				"trusted. A clock may be wrong or have jumped.", previous.Line, e.Line)
		}
		seen[key] = true
		previous = e
	}
	return ordered
}

// identify completes the clock of e, and reports whether e has the facts that it needs.
func (a *analysis) identify(e *event) bool {
	if a.severalSources && e.clock == "" {
		e.clock = a.sources[e.File]
	}
	missing := ""
	if e.lock == "" {
		missing = "lock"
	} else if e.owner == "" && e.kind != wrote && !a.locks[e.lock].allowsNoOwner(e) {
		missing = "owner"
	}
	if missing != "" && e.kind != refused && e.kind != queued {
		a.report.doubt(MissingFact, "", fmt.Sprintf("An event has no %s. See --map %[1]s=SOURCE.", missing), e.Line)
	}
	return missing == ""
}

func (a *analysis) apply(e *event) {
	usable := a.identify(e)
	a.report.count(string(e.kind), e.lock, e.owner)
	if !usable {
		return
	}
	l := a.locks[e.lock]
	if l == nil {
		l = &lockState{leases: make(map[string]*hold)}
		a.locks[e.lock] = l
	}
	switch e.kind {
	case queued:
		if w := a.waiting[e.owner]; w == nil || w.lock != e.lock {
			a.waiting[e.owner] = e
		}
	case refused:
		w := a.waiting[e.owner]
		other := a.locks[a.lastLock[e.owner]]
		waitedLong := w != nil && e.time.Sub(w.time) >= minDeadlock
		holdsOther := other != nil && other.leases[e.owner].depth > 0
		if waitedLong && holdsOther {
			a.report.doubt(Deadlock, e.lock, "A wait failed while its owner held another lock.", w.Line, e.Line)
		}
		delete(a.waiting, e.owner)
		l.lastRefusal = e
	case tried:
		a.try(l, e)
	case granted:
		a.grant(l, e)
	case wrote:
		stale := a.checkWrite(l, e)
		if !stale && e.owner != "" {
			a.use(l, e)
		}
	default:
		a.use(l, e)
	}
}

// try infers the result of an attempt: it succeeds if the lock is free.
func (a *analysis) try(l *lockState, e *event) {
	l.inferred = true
	current := l.latest
	switch {
	case e.ttl == 0:
		a.report.doubt(MissingFact, "", "The result of an attempt cannot be inferred without its TTL. "+
			"See --map ttl=SOURCE and --map granted=SOURCE.", e.Line)
	case current == nil || current.end != nil || current.expiredAt(e.time):
		a.grant(l, e)
	case l.isFirstOwnerRetrying(e):
		// The owner is retrying, so its first attempt failed: the lock was already held when the
		// log began.
		current.start = e
		current.last = e
		current.extend(e)
	default:
		l.lastRefusal = e
	}
}

func (a *analysis) grant(l *lockState, e *event) {
	if w := a.waiting[e.owner]; w != nil && w.lock == e.lock {
		delete(a.waiting, e.owner)
	}
	a.lastLock[e.owner] = e.lock
	own := l.leases[e.owner]
	if own != nil && own.depth > 0 {
		// Either the lock is reentrant, or two owners have one name. Assume reentry only if the
		// owner is a thread.
		first := own.start
		keepsToken := e.token == 0 || e.token == first.token
		continues := own == l.latest && !own.expiredAt(e.time) && keepsToken
		isSameThread := e.thread != "" && e.thread == first.thread && e.clock == first.clock
		if !continues || !isSameThread {
			a.report.doubt(RepeatedGrant, e.lock, escape.Quoted(e.owner)+" was granted a lock that it had not "+
				"released. If the lock is reentrant, see --map thread=SOURCE. Otherwise these are two owners "+
				"with one name; see --map owner=SOURCE.", first.Line, e.Line)
		}
		if continues {
			own.depth++
			own.last = e
			own.extend(e)
			return
		}
	}

	if top := l.topGrant; top == nil || e.token > top.token {
		l.topGrant = e
	} else if top.token != 0 {
		certain := e.token != 0 && (l.tokens[e.token] || a.isClearlyAfter(e, top))
		a.addFault(certain, Finding{
			Kind:    TokenReused,
			Lock:    e.lock,
			Lines:   []Line{top.Line, e.Line},
			Message: reusedTokenMessage(e.token, top.token),
		})
	}
	if l.tokens == nil {
		l.tokens = make(map[int64]bool)
	}
	l.tokens[e.token] = true
	a.startLease(l, e)
}

// isClearlyAfter reports whether e follows earlier by more than timing errors can explain.
func (a *analysis) isClearlyAfter(e, earlier *event) bool {
	t := transition{from: &hold{start: earlier}, to: &hold{start: e}}
	return e.time.Sub(earlier.time) > a.uncertainty(t)
}

func reusedTokenMessage(token, previous int64) string {
	return fmt.Sprintf("Token %d was granted after token %d, so a store cannot tell the new holder from an old one.",
		token, previous)
}

// startLease starts a lease at e, and records a transition from the previous one.
func (a *analysis) startLease(l *lockState, e *event) *hold {
	next := &hold{start: e, last: e, depth: 1}
	next.extend(e)
	if from := l.latest; from != nil && from.start.owner != e.owner {
		a.transitions = append(a.transitions, transition{from: from, to: next, expires: from.expires})
	}
	l.leases[e.owner] = next
	if next.hasGrant() || l.latest == nil || l.latest.end != nil { // only a grant displaces a holder
		l.latest = next
		a.holds = append(a.holds, next)
	}
	return next
}

// use applies an event that requires a lease.
func (a *analysis) use(l *lockState, e *event) {
	isRelease := e.kind == released
	own := l.leases[e.owner]
	justEnded := own != nil && own.depth == 0 && own == l.latest
	switch {
	case e.kind == lost:
		a.report.doubt(NoRelease, e.lock, escape.Quoted(e.owner)+" lost the lock, and may have kept running.", e.Line)
		if own != nil && own.end == nil {
			own.end = e
			own.depth = 0
		}
		return
	case e.owner == "":
		a.useCurrent(l, e)
		return
	case justEnded && a.echoesEnd(own, e):
		return // a second line about the same release
	case own == nil || own.depth == 0:
		if l.latest != nil { // otherwise the log begins during this lease
			l.hasOrphans = true
			message := fmt.Sprintf("No grant to %s precedes this line. Lines may be "+
				"missing, or the owner may be misread.", escape.Quoted(e.owner))
			a.report.doubt(NoGrant, e.lock, message, e.Line)
			if e.kind == used {
				return
			}
		}
		own = a.startLease(l, e)
	}

	tokenDiffers := e.token != 0 && own.start.token != 0 && e.token != own.start.token
	releasedElsewhere := isRelease && e.clock != own.start.clock
	if tokenDiffers || releasedElsewhere {
		a.report.doubt(NoGrant, e.lock, "The token or the host differs from that of the grant, so these "+
			"may be two owners with one name.", own.start.Line, e.Line)
	}
	if own.expiredAt(e.time.Add(-logDelay-a.resolution)) && own == l.latest {
		overdue := e.time.Sub(own.expires)
		message := fmt.Sprintf("%s still used its lease%s after it expired, unless "+
			"renewals are missing from the log.", escape.Quoted(e.owner), a.span(overdue))
		a.report.doubt(ExpiredUse, e.lock, message, own.last.Line, e.Line)
	}
	own.last = e
	if e.kind == renewed {
		own.extend(e)
	} else if isRelease {
		own.depth--
		if own.depth == 0 {
			own.end = e
		}
	}
}

// useCurrent applies a release or renewal without an owner. It is a command in a server's log, and
// affects the current holder.
func (a *analysis) useCurrent(l *lockState, e *event) {
	current := l.latest
	if current == nil {
		return
	}
	if current.end != nil || current.expiredAt(e.time) {
		a.report.doubt(NotHolder, e.lock, "The lock was released or renewed while it had no holder.",
			current.last.Line, e.Line)
		return
	}
	current.extend(e)
	if e.kind == released {
		current.end = e
		current.depth = 0
	}
}

// echoesEnd reports whether e is close enough to the end of h to be a part of it.
func (a *analysis) echoesEnd(h *hold, e *event) bool {
	if e.kind == used {
		return !a.isClearlyAfter(e, h.end)
	}
	return e.kind == released && e.time.Sub(h.end.time) <= logDelay
}

// extend moves the expiry for a grant or renewal. A renewal without a TTL reuses the previous one.
func (h *hold) extend(e *event) {
	if e.ttl != 0 {
		h.ttl = e.ttl
	}
	if h.ttl > 0 && e.kind != released {
		h.expires = e.time.Add(h.ttl)
	}
}

// checkWrite records an accepted write, and reports whether it had a lower token than an earlier
// one (F1).
func (a *analysis) checkWrite(l *lockState, e *event) (stale bool) {
	top := l.topWrite
	if top == nil || e.token >= top.token {
		l.topWrite = e
		if l.topGrant != nil && e.token != 0 && e.token < l.topGrant.token {
			a.report.doubt(ExpiredUse, e.lock, "A write used the token of an earlier lease.", l.topGrant.Line, e.Line)
		}
		return false
	}
	if e.token == 0 {
		return false
	}

	isOneLog := e.File == top.File && e.clock == top.clock // a store logs its writes in order
	certain := isOneLog || a.isClearlyAfter(e, top)
	a.addFault(certain, Finding{
		Kind:    StaleWrite,
		Lock:    e.lock,
		Lines:   []Line{top.Line, e.Line},
		Message: fmt.Sprintf("A late write with token %d was accepted after token %d.", e.token, top.token),
	})
	return true
}

// mentionDeadlock reports a deadlock that the log itself names. Lines within a second of each
// other describe the same one.
func (a *analysis) mentionDeadlock(e *event) {
	if a.deadlock == nil || e.time.Sub(a.deadlockAt) > time.Second {
		a.report.count(string(e.kind), "", "")
		a.deadlock = a.report.add(true, Finding{Kind: Deadlock, Message: "The log reports a deadlock."})
		a.deadlockAt = e.time
	}
	if f := a.deadlock; f.Count == 1 && len(f.Lines) < maxPrinted {
		f.Lines = append(f.Lines, e.Line)
	}
}

// checkEnd checks the owners that are still waiting or being refused when the log ends.
func (a *analysis) checkEnd() {
	inTimeOrder := func(x, y *event) int { return x.seq - y.seq }
	for _, w := range slices.SortedFunc(maps.Values(a.waiting), inTimeOrder) {
		if a.deadlock == nil {
			a.report.doubt(StuckLock, w.lock, escape.Quoted(w.owner)+" is still waiting when the log ends.", w.Line)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(a.locks)) {
		holder := a.locks[name].latest
		refusal := a.locks[name].lastRefusal
		if refusal == nil {
			continue
		}
		switch {
		case holder == nil:
			a.report.doubt(NoGrant, name, "The lock was refused, but the log shows no holder.", refusal.Line)
		case holder.end == nil && holder.last.seq < refusal.seq:
			a.report.doubt(StuckLock, name, escape.Quoted(holder.start.owner)+" never released the lock, and "+
				"others were refused.", holder.last.Line, refusal.Line)
		}
	}
}

func (a *analysis) skew() time.Duration {
	if a.opts.Skew == nil {
		return DefaultSkew
	}
	return *a.opts.Skew
}

// span formats a duration with a leading space, or returns "" if the log has no real times.
func (a *analysis) span(d time.Duration) string {
	if a.report.hasDoubt(NoTimestamps) {
		return ""
	}
	return " " + d.Round(time.Millisecond).String()
}

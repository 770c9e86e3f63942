package check

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/escape"
)

// maxEvents bounds memory use. All events are kept in memory because they must be sorted, while
// other lines are discarded. It is a variable so that tests can change it.
var maxEvents = 1_000_000

const (
	// maxEvidenceBytes is how much of an event's line is kept.
	maxEvidenceBytes = 500
	// maxSampleLines is the number of lines that are shown from a log without events.
	maxSampleLines = 3
	// An unmapped TTL of minAmbiguousTTL or more without a unit could be seconds or milliseconds.
	minAmbiguousTTL = 1000
)

// An eventKind classifies a log entry about a lock.
type eventKind string

const (
	granted    eventKind = "granted"
	renewed    eventKind = "renewed"
	released   eventKind = "released"
	lost       eventKind = "lost" // the lease ended without a release
	refused    eventKind = "refused"
	queued     eventKind = "queued"
	tried      eventKind = "tried" // an attempt whose result is not logged
	wrote      eventKind = "write" // the protected resource accepted a write
	used       eventKind = "used"  // the owner acted as if it held the lock
	deadlocked eventKind = "deadlock"
	ignored    eventKind = "ignore"
)

// eventKinds lists the events in the order in which a [Mapping] tries them.
var eventKinds = []eventKind{
	ignored, deadlocked, wrote, lost, refused, queued, renewed, released, granted, tried, used,
}

// ttlFacts are the facts that say how long a lease lasts. Mapping one of them overrides all.
var ttlFacts = []string{"ttl", "ttl_ms", "expires"}

// An event is a statement about a lock.
type event struct {
	Line
	kind eventKind
	stamp
	lock   string
	owner  string
	clock  string // the host whose clock stamped the line, if known
	thread string // set if the owner is a thread, which may reenter its lock
	shared bool   // the lock's mode is known, and is not exclusive
	token  int64
	ttl    time.Duration
	seq    int // the position in time order
}

// A parser turns the entries of all files into events.
type parser struct {
	sawStandardEvent bool   // in an "event" field
	reportUnknown    func() // reports the first unknown event before that; may be nil

	opts           Options
	report         *Report
	sources        map[string]string // by file; see sourceOf
	severalSources bool              // the logs come from different writers

	events []*event
	sample []Line // the first unmapped lines
	// lastNamed holds, for each owner that tried to acquire a lock, the time of the latest line
	// that contains its name. The time is zero if the name never appears as a whole word.
	lastNamed map[string]time.Time
}

func newParser(opts Options) *parser {
	return &parser{
		opts:      opts,
		report:    newReport(),
		sources:   make(map[string]string),
		lastNamed: make(map[string]time.Time),
	}
}

// add parses the next entry.
func (p *parser) add(e *entry) {
	if len(p.events) >= maxEvents {
		return
	}
	// Parsing is slow, and without a mapping only an entry with the field "event" matters.
	mayHaveEventField := e.reader.table != nil || strings.Contains(e.Text, "event")
	if !p.opts.Mapping.isEmpty() || mayHaveEventField {
		e.parse()
	}
	switch kind := p.opts.Mapping.kind(e); kind {
	case ignored:
		return
	case "":
		p.addUnmapped(e)
	default:
		p.addEvent(e, kind)
	}
	p.recordNames(e)
}

// addUnmapped counts an entry that is not an event.
func (p *parser) addUnmapped(e *entry) {
	p.report.Unmapped += 1 + strings.Count(e.Text, "\n")
	if len(p.sample) < maxSampleLines {
		p.sample = append(p.sample, e.evidence())
	}
	mapping := p.opts.Mapping
	name := mapping.fact(e, "event")
	isUnknown := name != "" && !slices.Contains(eventKinds, eventKind(name))
	if !isUnknown || mapping.fact(e, "lock") == "" {
		return
	}

	line := e.evidence()
	report := func() {
		p.report.doubt(UnknownEvent, "", escape.Quoted(name)+" is not a standard event. Map it to one, "+
			"or dismiss it with --map 'ignore=~REGEXP'.", line)
	}
	// Once events are mapped, an "event" field is just text, unless it names a standard event
	// somewhere.
	if !mapping.definesEvents() || p.sawStandardEvent {
		report()
	} else if p.reportUnknown == nil {
		p.reportUnknown = report
	}
}

func (p *parser) addEvent(e *entry, kind eventKind) {
	mapping := p.opts.Mapping
	if !p.sawStandardEvent && mapping.fact(e, "event") == string(kind) {
		p.sawStandardEvent = true
		if p.reportUnknown != nil {
			p.reportUnknown()
		}
	}

	mode := mapping.fact(e, "mode")
	ev := &event{
		Line:   e.evidence(),
		kind:   kind,
		stamp:  e.stamp,
		lock:   mapping.fact(e, "lock"),
		owner:  mapping.fact(e, "owner"),
		clock:  mapping.fact(e, "clock"),
		thread: mapping.fact(e, "thread"),
		shared: mode != "" && !strings.EqualFold(mode, "exclusive"),
		ttl:    p.ttl(e),
	}
	ev.token, _ = strconv.ParseInt(mapping.fact(e, "token"), 10, 64) // checkGrant reports a failure
	p.events = append(p.events, ev)

	if e.ambiguous {
		p.report.doubt(AmbiguousTime, "", "This line has several timestamps. Choose one with --map time=SOURCE.",
			ev.Line)
	}
	switch kind {
	case granted:
		p.checkGrant(e, ev)
	case wrote:
		if ev.token <= 0 {
			p.report.doubt(MissingFact, "", "A write has no valid token. See --map token=SOURCE.", ev.Line)
		}
	case tried:
		if _, ok := p.lastNamed[ev.owner]; !ok {
			p.lastNamed[ev.owner] = time.Time{}
		}
	case refused:
		if holder := mapping.fact(e, "holder"); holder != "" {
			use := &event{
				Line:  ev.Line,
				kind:  used,
				stamp: ev.stamp,
				lock:  ev.lock,
				owner: holder,
				clock: ev.clock,
			}
			p.events = append(p.events, use)
		}
	}
}

// ttl returns how long the lease in e lasts, or 0 if that is unknown.
func (p *parser) ttl(e *entry) time.Duration {
	mapping := p.opts.Mapping
	value := func(name string) string { return mapping.get(e, name) }
	if !slices.ContainsFunc(ttlFacts, mapping.has) {
		value = e.field
		if n, _ := strconv.ParseFloat(value("ttl"), 64); n >= minAmbiguousTTL {
			return 0
		}
	}
	fromTTLField := parseDuration(value("ttl"), time.Second)
	fromTTLMsField := parseDuration(value("ttl_ms"), time.Millisecond)
	untilExpiry := e.timeUntil(value("expires"))
	return cmp.Or(fromTTLField, fromTTLMsField, untilExpiry)
}

// checkGrant reports the facts that a grant should have but lacks, because a wrong pattern would
// otherwise turn off a check unnoticed.
func (p *parser) checkGrant(e *entry, ev *event) {
	mapping := p.opts.Mapping
	require := func(fact string, valid bool) {
		if valid {
			return
		}
		switch {
		case mapping.has(fact):
			p.report.doubt(MissingFact, "", fmt.Sprintf("--map %s finds no valid value in a grant.", fact), ev.Line)
		case e.field(fact) != "" && fact == "token":
			p.report.note(`The field "token" is not always a counter. Other values were not checked.`)
		case e.field(fact) != "":
			p.report.doubt(MissingFact, "", fmt.Sprintf("The field %q of a grant is invalid or lacks a unit. "+
				"See --map ttl=SOURCE and --map ttl_ms=SOURCE.", fact), ev.Line)
		}
	}
	require("clock", ev.clock != "")
	require("token", ev.token != 0)
	for _, fact := range ttlFacts {
		require(fact, ev.ttl > 0)
	}
}

// recordNames updates lastNamed.
func (p *parser) recordNames(e *entry) {
	if len(p.lastNamed) == 0 {
		return
	}
	isSeparator := func(r rune) bool { return r <= ' ' || strings.ContainsRune(`"',=`, r) }
	for word := range strings.FieldsFuncSeq(e.Text, isSeparator) {
		if last, ok := p.lastNamed[word]; ok && e.time.After(last) {
			p.lastNamed[word] = e.time
		}
	}
}

// evidence returns the entry's line, shortened so that it is cheap to keep.
func (e *entry) evidence() Line {
	line := e.Line
	if len(line.Text) > maxEvidenceBytes {
		line.Text = strings.Clone(line.Text[:maxEvidenceBytes])
	}
	return line
}

// timeUntil returns the time from the entry to a timestamp, or 0 if they are not comparable.
func (e *entry) timeUntil(timestamp string) time.Duration {
	if s := e.reader.times.find(timestamp); s.form == e.form && s.form != noTimestamp {
		return max(s.time.Sub(e.time), 0)
	}
	return 0
}

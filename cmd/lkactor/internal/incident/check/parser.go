package check

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
)

// maxEvents bounds memory use. All events are kept in memory because they must be sorted, while
// other lines are discarded. It is a variable so that tests can change it.
var maxEvents = 1_000_000

const (
	// maxEvidenceBytes is how much of an event's line is kept.
	maxEvidenceBytes = 500
	// A line within maxFollowUpDelay of a refused acquire is treated as a consequence of it.
	maxFollowUpDelay = 10 * time.Second
	// unnamed stands for the lock in a log that does not name it.
	unnamed = "(unnamed)"
)

// An eventKind classifies a log entry about a lock.
type eventKind string

const (
	granted    eventKind = "granted"
	renewed    eventKind = "renewed"
	released   eventKind = "released"
	releasing  eventKind = "releasing" // logged before the release, and maybe followed by released
	lost       eventKind = "lost"      // the lease ended without a release
	refused    eventKind = "refused"
	queued     eventKind = "queued"
	tried      eventKind = "tried" // an attempt whose result is not logged
	wrote      eventKind = "write" // the protected resource accepted a write
	used       eventKind = "used"  // the owner acted as if it held the lock
	held       eventKind = "held"  // the owner held the lock at this instant; no release will follow
	deadlocked eventKind = "deadlock"
	followUp   eventKind = "follow_up" // any other line right after a refusal

	// These kinds go straight into the report.
	notOwned     eventKind = "not_owned" // a release or renewal found the lock gone
	unrecognized eventKind = "unrecognized"
	ignored      eventKind = "ignore"
)

// mappableKinds are the events that a [Mapping] can define, in the order in which they are tried.
var mappableKinds = []eventKind{
	ignored, deadlocked, wrote, lost, refused, queued, renewed, released, granted, tried,
}

// An event is a statement about a lock.
type event struct {
	Line
	kind eventKind
	stamp
	lock, owner string
	clock       string   // the host whose clock stamped the line, if known
	conn        string   // the client's connection, in a server's log
	writer      string   // whatever in the line identifies the process or thread
	reason      string   // if set, the line is reported as a doubt with this message
	details     []field  // unrecognized values; path is empty for those from the message text
	words       []string // unexplained words in the message
	context     []string // unexplained words in the header and the fields
	refusal     *event   // the event that this follow-up belongs to
	token       int64
	ttl         time.Duration
	seq         int  // the position in time order
	uncertain   bool // the line may mean something else, so it proves nothing
	guessed     bool // the line names no owner, so owner was copied from writer
}

// detail returns the value of the first detail with the given path, or "".
func (e *event) detail(path string) string {
	if i := slices.IndexFunc(e.details, func(f field) bool { return f.path == path }); i >= 0 {
		return e.details[i].value
	}
	return ""
}

// Field keys, in order of preference.
var (
	lockKeys = strings.Fields("lockname lockkey lock resource resourcename mutex leasename lease lockfile")
	// Of these keys, only "key" takes precedence over a lock name in the message.
	weakLockKeys = strings.Fields("key name path lockid")
	ownerKeys    = strings.Fields("owner ownerid client clientid holder holderid holderidentity identity " +
		"session sessionid")
	hostKeys   = strings.Fields("host hostname pod podname node instance")
	writerKeys = slices.Concat(hostKeys, strings.Fields("containername pid process worker workerid "+
		"thread threadname threadid job jobid"))
	tokenKeys   = strings.Fields("fencingtoken fencetoken fence token")
	ttlKeys     = strings.Fields("ttl ttls ttlsec ttlseconds ttlinseconds leaseduration leasedurationseconds")
	ttlMSKeys   = strings.Fields("ttlms ttlmillis leasems")
	expiresKeys = strings.Fields("expires expiresat expiry until validuntil lockuntil lockeduntil")
	knownKeys   = sync.OnceValue(func() []string {
		return slices.Concat(strings.Fields("level severity logger caller requestid traceid spanid"),
			timeKeys, messageKeys, resultKeys, lockKeys, ownerKeys, writerKeys, tokenKeys, ttlKeys, ttlMSKeys,
			expiresKeys)
	})
)

var (
	// keywords is a cheap filter for lines that may contain an event. See parser.add for the lines
	// that are parsed even without a keyword.
	keywords = strings.Fields(`lock lease mutex semaphore lead acquir obtain grant renew extend ` +
		`refresh expire lost token fenc fatal`)
	// monitorMark is in every line of Redis MONITOR.
	monitorMark = `] "`

	// lockMention matches "lock" and "lease" anywhere, except as in "block", "clock" and "release".
	lockMention = lazy(`(?i)(^|[^bc])lock|(^|[^ep])lease|mutex|semaphore`)

	// deadlockPattern matches reports of a deadlock, but not metrics, settings or class names.
	deadlockPattern = lazy(`(?i)deadlock[ ._](detected|found)\b|(was|were|is|are) deadlocked|` +
		`(detected|found|victim of|due to|aborted by) (a |one |\S+-level )?deadlock\b|` +
		`deadlock\w*(error|exception|detected):|asleep - deadlock!`)
	hypotheticalPattern = lazy(`(?i)\b(if|when|on|for|not|never)( \w+){0,2} deadlock|` +
		`deadlock \w+"?[=:] ?(0|false)`)
	noDeadlockPattern = lazy(`(?i)\bno deadlock| 0 deadlocks|deadlock_timeout|` +
		`(deadlock\w+ |deadlock\w*"?[=:] ?)(0|0\.0|false)($|[\s,}])`)
	notOwnedPattern = lazy(`(?i)LockNotOwned\w*[:(]|lock that's no longer owned|you don't own a lock`)
	warningPattern  = lazy(`(warn|error|fatal).*(expire|lost|token|fenc|leader)`)
	sourceFile      = lazy(`\w+\.[a-z]{1,5}:\d+`)
	innodbDump      = lazy(`^(RECORD LOCKS|Record lock,|LOCK WAIT|mysql tables)`)
	// alarmingPattern matches words that are never routine in a line that reports success.
	alarmingPattern = lazy(`\b(stale|stolen?|forc\w+|anyway|without|another|but|not|false|failed)\b`)
	expiryPattern   = lazy(`\b(?:until|expires at|expires) (\d\S+(?: \d\d:\S+)?)`)
	ttlPattern      = lazy(`(?i)\b(?:ttl|expires in|valid for|lease of):? ([\d.]+ ?[a-z]*)`)
	tokenPattern    = lazy(`(?i)\b(?:token|fence):? #?(\d+)(?:$|[\s,.)])`)
	// hostPattern matches the prefixes of kubectl, docker compose and syslog.
	hostPattern = lazy(`^(?:\[pod/([^/]+)|(\S+) +\| |` +
		`(?:\w{3} +\d+ [\d:.]+|\d{4}-\S+T\S+) (\S+) \S+\[\d+\]: )`)
)

// A parser turns the entries of all files into events.
type parser struct {
	opts           Options
	report         *Report
	sources        map[string]string // by file; see sourceOf
	severalSources bool              // the logs come from different writers
	redis          redisParser
	postgres       postgresParser

	events  []*event
	refusal *event          // the previous entry, if it was a refusal
	granted map[string]bool // the locks that have been granted
}

func newParser(opts Options) *parser {
	return &parser{
		opts:    opts,
		report:  newReport(),
		sources: make(map[string]string),
		granted: make(map[string]bool),
		redis: redisParser{
			locks:  make(map[string]bool),
			dbs:    make(map[string]string),
			values: make(map[[2]string]bool),
			latest: make(map[[2]string]string),
			seen:   make(map[string]time.Time),
		},
	}
}

// add parses the next entry.
func (p *parser) add(e *entry) {
	if len(p.events) >= maxEvents {
		return
	}
	if e.mentions(keywords...) || e.mentions(monitorMark) || p.refusal != nil ||
		e.reader.table != nil || p.opts.Mapping.specs != nil {
		e.parse()
		for _, ev := range p.recognize(e) {
			p.record(e, ev)
		}
	}
}

// recognize returns the events in e. The mapping takes precedence over what is detected.
func (p *parser) recognize(e *entry) []event {
	events, known := p.redis.parse(e)
	if !known {
		events, known = p.postgres.parse(e)
	}
	mapping := p.opts.Mapping
	kind := mapping.kind(e)
	if !known || kind != "" && len(events) == 0 {
		events = []event{p.guess(e, mapping.get(e, string(kind)))}
	}
	switch {
	case kind == ignored || len(events) == 0:
		return nil
	case events[0].kind == deadlocked || events[0].kind == notOwned: // too important to override
	case kind != "":
		events = events[len(events)-1:]
		if detected := events[0].kind; lockVerbs[kind] && (detected == refused || detected == lost) {
			events[0].reason = fmt.Sprintf("This line is mapped as %q, but reads as %q.", kind, detected)
		}
		events[0].kind = kind
	case !known && mapping.has(string(events[0].kind)):
		// The line looks like an event of a mapped kind, but does not match the user's mapping.
		events[0].kind = unrecognized
	}
	for i := range events {
		if events[i].kind != "" {
			p.applyFacts(e, &events[i], known)
		}
	}
	if holder := mapping.get(e, "holder"); holder != "" && len(events) == 1 && events[0].kind == refused {
		events = append(events, event{kind: used, lock: events[0].lock, owner: holder})
	}
	return events
}

// guess interprets an entry in an unknown format. It fills in the lock, owner and other facts even
// if it finds no event. If the user's mapping matched the entry, phrase is the matching text.
func (p *parser) guess(e *entry, phrase string) event {
	m := e.reader.rules.parseMessage(e.prose)
	verb, _, _ := strings.Cut(phrase, " ")
	if i := slices.IndexFunc(m.lexemes[:m.start], func(t lexeme) bool { return t.word == strings.ToLower(verb) }); i >= 0 {
		m.start, m.lexemes[i].word = i, "lock" // don't mistake the verb for an owner or lock name
	}
	ev := event{kind: m.kind, lock: e.lookup(lockKeys), owner: e.lookup(ownerKeys), clock: e.lookup(hostKeys)}
	if ev.kind == "" && e.lookup(resultKeys) == "" {
		ev.kind = operationKind(strings.ToLower(e.lookup(messageKeys)))
	}
	if e.reader.table != nil || e.mentions("token", "fenc") {
		ev.token, _ = strconv.ParseInt(cmp.Or(e.lookup(tokenKeys), submatch(tokenPattern, e.prose)), 10, 64)
	}
	aboutLocks := m.hasNoun || ev.lock != "" || ev.token != 0 && ev.kind == wrote ||
		e.lookup(weakLockKeys) != "" && ev.owner != "" && ev.kind != ""
	text := e.Text
	if e.mentions("deadlock") {
		text = noDeadlockPattern.get().ReplaceAllString(text, " ")
	}
	switch mentionsDeadlock := strings.Contains(strings.ToLower(text), "deadlock"); {
	case mentionsDeadlock && deadlockPattern.get().MatchString(text) && !hypotheticalPattern.get().MatchString(text):
		ev.kind = deadlocked
	case e.mentions("own") && notOwnedPattern.get().MatchString(e.Text), e.mentions("not locked by current thread"):
		ev.kind = notOwned
	case mentionsDeadlock:
		ev.kind, ev.reason = "", "This line may report a deadlock."
	case innodbDump.get().MatchString(e.Text), strings.Contains(e.Text, "InnoDB: ***"):
		ev.kind = ""
	case !aboutLocks && !(lockVerbs[ev.kind] && strings.ContainsAny(m.lock(), "/:-_.0123456789")):
		// The line is irrelevant, unless it mentions a lock or warns of something related.
		ev.kind = ""
		if lockVerbs[m.kind] && p.granted[m.lock()] || warningPattern.get().MatchString(e.lower) ||
			lockMention.get().MatchString(sourceFile.get().ReplaceAllString(text, "")) {
			ev.kind = unrecognized
		}
	case m.kind == unrecognized:
		ev.kind, ev.reason = "", "This line reports something that failed or has yet to happen."
	case ev.kind == "" || !aboutLocks && !e.mentions("lock"):
		ev.kind = unrecognized
	case lockVerbs[ev.kind] && alarmingPattern.get().MatchString(m.words):
		ev.reason = "This line suggests that a lock was broken, bypassed or lost."
	}
	ev.lock = cmp.Or(ev.lock, e.lookup(weakLockKeys[:1]), m.lock(), e.lookup(weakLockKeys))
	ev.clock = cmp.Or(ev.clock, submatch(hostPattern, e.Text))

	if agent := m.agent(); lockVerbs[m.kind] && agent != "" {
		if ev.owner = cmp.Or(ev.owner, agent); ev.owner != agent {
			ev.reason = "This line names two owners."
		}
	}
	parts := m.identity()
	for _, f := range e.fields {
		if slices.Contains(writerKeys, f.key) {
			parts = append(parts, f.value)
		}
	}
	if ev.writer = strings.Join(parts, " "); ev.owner == "" {
		ev.owner, ev.guessed = ev.writer, true
	}
	ev.words = m.extra
	for _, t := range slices.Concat(m.lexemes[:m.start], m.prefix) {
		if operationKind(t.word) == "" {
			ev.context = append(ev.context, unknownWords(t.text)...)
		}
	}
	for _, f := range e.fields {
		if _, err := strconv.Atoi(f.value); err == nil && slices.Contains(resultKeys, f.key) {
			ev.context = append(ev.context, f.path+"="+f.value)
		}
		if slices.Contains(knownKeys(), f.key) {
			continue
		}
		if ev.details = append(ev.details, f); f.value == "true" || f.value == "1" {
			ev.context = append(ev.context, f.key)
		} else if f.value != "false" {
			ev.context = append(ev.context, unknownWords(f.value)...)
		}
	}
	for _, t := range m.lexemes[m.start:] {
		if t.isName() && !quantity.get().MatchString(t.text) && !strings.Contains(ev.lock+" "+ev.owner+" "+ev.writer, t.text) {
			ev.details = append(ev.details, field{value: t.text})
		}
	}

	if e.fields == nil && !e.mentions("ttl", "expires", "valid for", "lease of", "until") {
		return ev
	}
	// A large TTL without a unit could be seconds or milliseconds.
	ttl := cmp.Or(e.lookup(ttlKeys), submatch(ttlPattern, e.prose))
	if n, _ := strconv.Atoi(ttl); n < 1000 {
		ev.ttl = parseDuration(ttl, time.Second)
	}
	ev.ttl = cmp.Or(ev.ttl, parseDuration(e.lookup(ttlMSKeys), time.Millisecond),
		e.timeUntil(cmp.Or(e.lookup(expiresKeys), submatch(expiryPattern, e.Text))))
	return ev
}

// lockVerbs are the events that start, extend or end a lease.
var lockVerbs = map[eventKind]bool{granted: true, renewed: true, released: true, releasing: true}

// applyFacts replaces the detected facts of ev with the mapped ones. In a known format, detected
// facts remain as a fallback.
func (p *parser) applyFacts(e *entry, ev *event, knownFormat bool) {
	mapping := p.opts.Mapping
	for _, fact := range facts {
		value := mapping.get(e, fact)
		if !mapping.has(fact) || value == "" && knownFormat {
			continue
		}
		valid := true
		switch fact {
		case "lock":
			ev.lock = value
		case "owner":
			ev.owner, ev.guessed = value, false
		case "clock":
			ev.clock, valid = value, value != ""
		case "token":
			ev.token, _ = strconv.ParseInt(value, 10, 64)
			valid = ev.token != 0
		case "ttl", "ttl_ms", "expires":
			ev.ttl = cmp.Or(parseDuration(mapping.get(e, "ttl"), time.Second),
				parseDuration(mapping.get(e, "ttl_ms"), time.Millisecond), e.timeUntil(mapping.get(e, "expires")))
			valid = ev.ttl > 0
		}
		if !valid && ev.kind == granted {
			p.report.doubt(MissingFact, "", fmt.Sprintf("--map %s finds no valid value in a grant.", fact), e.Line)
		}
	}
}

// record adds ev to the events or to the report.
func (p *parser) record(e *entry, ev event) {
	ev.Line, ev.stamp = e.evidence(), e.stamp
	if e.ambiguous && lockVerbs[ev.kind] {
		p.report.doubt(AmbiguousTime, "", "This line has several timestamps. Choose one with --map time=SOURCE.", ev.Line)
	}
	if ev.reason != "" {
		p.report.doubt(Suspicious, "", ev.reason, ev.Line)
	}
	switch ev.kind {
	case "":
		if r := p.refusal; r != nil && r.File == e.File && (e.form == noTimestamp || e.time.Sub(r.time).Abs() < maxFollowUpDelay) {
			ev.kind, ev.lock, ev.stamp, ev.refusal = followUp, r.lock, r.stamp, r
			p.events = append(p.events, &ev)
		}
	case notOwned:
		p.report.problem(NotHolder, "", "The log reports that a client no longer owned its lock.", ev.Line)
	case unrecognized:
		p.report.doubt(Unrecognized, "", "This line may be about a lock. "+
			"Map it to an event, or dismiss it with --map 'ignore=~REGEXP'.", ev.Line)
	default:
		p.events = append(p.events, &ev)
		if ev.kind == granted {
			p.granted[ev.lock] = true
		}
	}
	if p.refusal = nil; ev.kind == refused {
		p.refusal = &ev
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

// submatch returns the first non-empty group of the first match, or "".
func submatch(pattern *lazyRegexp, text string) string {
	if match := pattern.get().FindStringSubmatch(text); match != nil {
		return cmp.Or(match[1:]...)
	}
	return ""
}

package feed

import (
	"slices"
	"strings"
	"time"

	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/access"
	"github.com/leasekeeper/lkactor/sequencer/internal/wire"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// The event log keeps the last retainedEvents events, from which a watcher can resume (A4). It
// keeps fewer if their names and metadata exceed retainedEventBytes. That size limit never drops an
// event younger than minEventAge, so that one user's burst of large events cannot evict events
// before other users' watchers have read them.
const (
	retainedEvents     = 1 << 16
	retainedEventBytes = 32 << 20
	minEventAge        = lease.Duration(time.Second)

	// examinedEventBytes is the cost of testing one event against a filter.
	examinedEventBytes = 4
)

// An eventLog is a ring buffer of recent events.
type eventLog struct {
	revision uint64        // of the newest event
	ring     []loggedEvent // grows to retainedEvents
	oldest   int           // an index into ring
	len      int
	bytes    int // the total size of the events
}

type loggedEvent struct {
	lease.Event
	epoch *time.Time // as of the event, so that later ticks do not change its time
}

// size estimates the bytes that e keeps in memory. The session's size counts only for the events
// that end the session or its minimum hold. While a session is open, the state keeps it in memory
// anyway.
func (e *loggedEvent) size() int {
	size := len(e.Lock) + len(e.Once)
	if e.Type == lease.EventClientEnded || e.Type == lease.EventMinHoldEnded {
		size += wire.SessionSize(e.Client)
	}
	if d := e.Detail; d != nil {
		size += len(d.Key)
		for _, lock := range d.Locks {
			size += len(lock)
		}
		if d.Deadlock != nil {
			const edgeBytes = 64
			size += len(d.Deadlock.Through) * edgeBytes
		}
	}
	return size
}

// redacted returns e as the user may see it.
func (e *loggedEvent) redacted(revision uint64, user *access.User) *pb.Event {
	out := wire.Event(&e.Event, revision, e.epoch)
	wire.Redact(out, user)
	return out
}

func (l *eventLog) append(e *loggedEvent) {
	l.bytes += e.size()
	for l.mustDrop(e.At) {
		l.bytes -= l.ring[l.oldest].size()
		l.ring[l.oldest] = loggedEvent{}
		l.oldest = (l.oldest + 1) % retainedEvents
		l.len--
	}

	if len(l.ring) < retainedEvents {
		// Double the capacity, because append would allocate five times the final size in total.
		if len(l.ring) == cap(l.ring) {
			capacity := max(1, 2*len(l.ring))
			l.ring = append(make([]loggedEvent, 0, capacity), l.ring...)
		}
		l.ring = append(l.ring, loggedEvent{})
	}
	l.revision++
	l.len++
	*l.at(l.revision) = *e
}

// mustDrop reports whether the oldest event must make space for a new one.
func (l *eventLog) mustDrop(now lease.Instant) bool {
	if l.len == retainedEvents {
		return true
	}
	tooLarge := l.len > 0 && l.bytes > retainedEventBytes
	return tooLarge && now.Sub(l.ring[l.oldest].At) >= minEventAge
}

// compacted returns the newest revision that is no longer retained.
func (l *eventLog) compacted() uint64 { return l.revision - uint64(l.len) }

func (l *eventLog) at(revision uint64) *loggedEvent {
	offset := int(revision - l.compacted() - 1)
	return &l.ring[(l.oldest+offset)%retainedEvents]
}

// A filter selects the events that a request asks for and its user may see.
type filter struct {
	user      *access.User
	sessionID string
	prefix    string
	visible   []string // the parts of prefix that the user may see
}

func newFilter(user *access.User, prefix, sessionID string) filter {
	return filter{user: user, sessionID: sessionID, prefix: prefix, visible: access.Visible(user, prefix)}
}

func (f *filter) matches(e *loggedEvent) bool { return f.matchesEntry(&e.Entry) }

func (f *filter) matchesEntry(e *lease.Entry) bool {
	if f.sessionID != "" && (e.Client == nil || e.Client.ID != f.sessionID) {
		return false
	}
	return f.seesEntry(e)
}

func (f *filter) seesEntry(e *lease.Entry) bool {
	// An event without a lock is about a session, and users always see their own sessions.
	return f.sees(e.Lock) || e.Lock == "" && f.prefix == "" && e.Client.User == f.user.Name
}

func (f *filter) sees(lock string) bool {
	return slices.ContainsFunc(f.visible, func(prefix string) bool { return strings.HasPrefix(lock, prefix) })
}

// A Cursor is the position of one ListEvents request in the log of a [Feed] (A4).
type Cursor struct {
	log      *eventLog
	filter   filter
	allowGap bool
	after    uint64 // the last revision examined
}

// NewCursor returns a cursor at the revision that req names, or else at the newest one. The cursor
// skips the events that the user may not see.
func (f *Feed) NewCursor(req *pb.ListEventsRequest, user *access.User) *Cursor {
	c := &Cursor{
		log:      &f.log,
		filter:   newFilter(user, req.Prefix, req.SessionId),
		allowGap: req.AllowGap,
		after:    f.log.revision,
	}
	if req.AfterRevision != nil {
		c.after = *req.AfterRevision
	}
	return c
}

// Ready moves the cursor past the events that do not match, and reports whether [Cursor.Next] has
// something to report: an event, or that the cursor is out of range.
func (c *Cursor) Ready() bool {
	for c.inRange() && c.after < c.log.revision {
		next := c.log.at(c.after + 1)
		if c.filter.matches(next) {
			break
		}
		c.after++
	}
	return c.after != c.log.revision
}

func (c *Cursor) inRange() bool { return c.log.compacted() <= c.after && c.after <= c.log.revision }

// Next returns the next page of matching events, which may be empty, and moves the cursor past it.
// The response is a REASON_REVISION_OUT_OF_RANGE error if the log does not contain the cursor's
// position. The cost is the work beyond building the response, in equivalent response bytes.
func (c *Cursor) Next() (resp *pb.Response, cost int) {
	if c.allowGap {
		c.after = max(c.after, c.log.compacted())
	}
	if !c.inRange() {
		err := pb.Errorf(pb.Reason_REASON_REVISION_OUT_OF_RANGE,
			"revision %d is outside the available range, %d to %d; list the current state and watch from its revision",
			c.after, c.log.compacted(), c.log.revision)
		return err.Response(), 0
	}

	var page wire.Page[*pb.Event]
	for c.after < c.log.revision && !page.Full() {
		c.after++
		cost += examinedEventBytes
		if e := c.log.at(c.after); c.filter.matches(e) {
			page.Add(e.redacted(c.after, c.filter.user))
		}
	}
	list := &pb.ListEventsResponse{Events: page.Items, Revision: c.after}
	return &pb.Response{Result: &pb.Response_ListEvents{ListEvents: list}}, cost
}

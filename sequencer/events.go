package sequencer

import (
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/access"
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
)

// An eventLog is a ring buffer of recent events. Snapshots include only its revision.
type eventLog struct {
	revision   uint64        // of the newest event
	ring       []loggedEvent // grows to retainedEvents
	oldest     int           // an index into ring
	len, bytes int
}

type loggedEvent struct {
	lease.Event
	epoch *time.Time // liveState.epoch at the time, so that later ticks do not change the event
}

// size estimates the bytes that e keeps in memory. The session's size counts only for the events
// that end the session or its minimum hold. While a session is open, the state keeps it in memory
// anyway.
func (e *loggedEvent) size() int {
	size := len(e.Lock)
	if e.Type == lease.EventClientEnded || e.Type == lease.EventMinHoldEnded {
		size += sessionSize(e.Client)
	}
	if d := e.Detail; d != nil {
		size += len(d.Key)
		if d.Deadlock != nil {
			const edgeBytes = 64
			size += len(d.Deadlock.Through) * edgeBytes
		}
	}
	return size
}

// An eventFilter selects the events that a request asks for and its user may see.
type eventFilter struct {
	req      *pb.ListEventsRequest
	user     *access.User
	prefixes []string
}

func newEventFilter(req *pb.ListEventsRequest, user *access.User) *eventFilter {
	return &eventFilter{req, user, user.Visible(req.Prefix)}
}

func (f *eventFilter) matches(e *loggedEvent) bool {
	if id := f.req.SessionId; id != "" && (e.Client == nil || e.Client.ID != id) {
		return false
	}
	return slices.ContainsFunc(f.prefixes, func(prefix string) bool { return strings.HasPrefix(e.Lock, prefix) }) ||
		e.Lock == "" && f.req.Prefix == "" && e.Client.User == f.user.Name // the user's own session
}

func (l *eventLog) append(e loggedEvent) {
	for l.bytes += e.size(); l.mustDrop(e.At); l.len-- {
		l.bytes -= l.ring[l.oldest].size()
		l.ring[l.oldest] = loggedEvent{}
		l.oldest = (l.oldest + 1) % retainedEvents
	}
	if len(l.ring) < retainedEvents {
		if len(l.ring) == cap(l.ring) { // append would allocate five times the final size in total
			l.ring = append(make([]loggedEvent, 0, max(1, 2*len(l.ring))), l.ring...)
		}
		l.ring = append(l.ring, loggedEvent{})
	}
	l.revision++
	l.len++
	*l.at(l.revision) = e
}

// mustDrop reports whether the oldest event must make space for a new one.
func (l *eventLog) mustDrop(now lease.Instant) bool {
	return l.len == retainedEvents ||
		l.bytes > retainedEventBytes && l.len > 0 && now.Sub(l.ring[l.oldest].At) >= minEventAge
}

// compacted returns the newest revision that is no longer retained.
func (l *eventLog) compacted() uint64 { return l.revision - uint64(l.len) }

func (l *eventLog) at(revision uint64) *loggedEvent {
	return &l.ring[(l.oldest+int(revision-l.compacted()-1))%retainedEvents]
}

// ApplyWithEvents is like [Machine.Apply], but also returns all the events that the command causes.
// It does not call the observer.
func (m *Machine) ApplyWithEvents(cmd *pb.Command) (resp *pb.Response, events []*pb.Event) {
	defer m.Observe(m.observer)
	m.Observe(Observer{Event: func(*lease.Event) {
		log := &m.live.events
		events = append(events, log.at(log.revision).toProto(log.revision))
	}})
	resp = m.Apply(cmd)
	return resp, events
}

// listEvents returns a page of the events after a revision that match a filter.
func (m *Machine) listEvents(filter *eventFilter, after uint64) *pb.Response {
	log := &m.live.events
	if filter.req.AllowGap {
		after = max(after, log.compacted())
	}
	if after < log.compacted() || after > log.revision {
		return pb.Errorf(pb.Reason_REASON_REVISION_OUT_OF_RANGE,
			"revision %d is outside the available range, %d to %d; list the current state and watch from its revision",
			after, log.compacted(), log.revision).Response()
	}
	var p page[*pb.Event]
	for after < log.revision && !p.full() {
		after++
		if filter.matches(log.at(after)) {
			e := log.at(after).toProto(after)
			redactCycle(e.Cycle, filter.user)
			p.add(e)
		}
	}
	resp := &pb.ListEventsResponse{Events: p.items, Revision: after}
	return &pb.Response{Result: &pb.Response_ListEvents{ListEvents: resp}}
}

func (e *loggedEvent) toProto(revision uint64) *pb.Event {
	out := &pb.Event{
		Revision: revision,
		Type:     pb.EventType(e.Type),
		Cause:    pb.Cause(e.Cause),
		Lock:     e.Lock,
		Session:  clientToProto(e.Client),
		Token:    int64(e.Token),
		Slot:     slotToProto(&e.Lease),
	}
	if e.epoch != nil {
		out.Time = timestamppb.New(e.epoch.Add(time.Duration(e.At)))
	}
	if e.Type <= lease.EventWithdrawn { // the events about a lease or request
		out.Mode = modeToProto(e.Mode)
	}
	if d := e.Detail; d != nil {
		out.User, out.Key, out.AcceptedToken = d.User, d.Key, int64(d.Accepted)
		if d.Deadlock != nil {
			out.Cycle = cycleToProto(d.Deadlock.Through)
		}
	}
	return out
}

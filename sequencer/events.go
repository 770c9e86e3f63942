package sequencer

import (
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// retainedEvents is the number of recent events after which a watcher can resume (A4).
const retainedEvents = 1 << 16

// An eventLog is a ring buffer of recent events. Snapshots include only its revision.
type eventLog struct {
	revision uint64 // of the newest event
	ring     []loggedEvent
	oldest   int // an index into ring
}

type loggedEvent struct {
	lease.Event
	epoch *time.Time // liveState.epoch at the time, so that later ticks do not change the event
}

// matches reports whether e passes the filters of req.
func (e *loggedEvent) matches(req *pb.ListEventsRequest) bool {
	return strings.HasPrefix(e.Lock, req.Prefix) &&
		(req.SessionId == "" || e.Client != nil && e.Client.ID == req.SessionId)
}

func (l *eventLog) append(e loggedEvent) {
	l.revision++
	if len(l.ring) < retainedEvents {
		l.ring = append(l.ring, e)
		return
	}
	l.ring[l.oldest] = e
	l.oldest = (l.oldest + 1) % retainedEvents
}

// compacted returns the newest revision that is no longer retained.
func (l *eventLog) compacted() uint64 { return l.revision - uint64(len(l.ring)) }

func (l *eventLog) at(revision uint64) *loggedEvent {
	return &l.ring[(l.oldest+int(revision-l.compacted()-1))%len(l.ring)]
}

// Events returns the events of a live machine after the given revision. It omits those that are no
// longer retained; an [Observer] sees every event.
func (m *Machine) Events(after uint64) []*pb.Event {
	m.makeLive()
	var events []*pb.Event
	for after = max(after, m.live.events.compacted()); after < m.live.events.revision; after++ {
		events = append(events, m.live.events.at(after+1).toProto(after+1))
	}
	return events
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

// listEvents returns a page of the events after a revision that match the filters of req.
func (m *Machine) listEvents(req *pb.ListEventsRequest, after uint64) *pb.Response {
	log := &m.live.events
	if req.AllowGap {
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
		if log.at(after).matches(req) {
			p.add(log.at(after).toProto(after))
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

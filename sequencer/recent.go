package sequencer

import (
	"container/list"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// A busy server overwrites the event log within a second. Each lock's timeline and each kind of
// problem therefore has its own buffer, which unrelated events cannot overwrite (A6).
const (
	maxTimelineIntervals = 32
	maxTimelineBytes     = 4 << 10
	maxProblems          = 1000
	maxProblemBytes      = 4 << 20

	// Timelines do not count against any quota. Beyond maxAllTimelinesBytes, the least recently
	// updated ones are dropped. intervalBytes estimates the size of one interval, including the
	// ended session that the interval may keep in memory.
	maxAllTimelinesBytes = 16 << 20
	intervalBytes        = 512
)

// A recent is a ring buffer that starts small, because every lock has one.
type recent[T any] struct {
	ring               []sized[T]
	oldest, len, bytes int
}

type sized[T any] struct {
	item  T
	bytes int // of the names and metadata that the item keeps in memory
}

// at returns item i, where 0 is the oldest.
func (r *recent[T]) at(i int) *sized[T] { return &r.ring[(r.oldest+i)%len(r.ring)] }

// add appends an item, after dropping the older ones that would exceed a limit.
func (r *recent[T]) add(item T, bytes, maxItems, maxBytes int) {
	for r.bytes += bytes; r.len == maxItems || r.len > 0 && r.bytes > maxBytes; r.len-- {
		r.bytes -= r.at(0).bytes
		*r.at(0) = sized[T]{}
		r.oldest = (r.oldest + 1) % len(r.ring)
	}
	if r.len == len(r.ring) {
		grown := make([]sized[T], min(max(1, 2*r.len), maxItems))
		for i := range r.len {
			grown[i] = *r.at(i)
		}
		r.ring, r.oldest = grown, 0
	}
	*r.at(r.len) = sized[T]{item, bytes}
	r.len++
}

// An interval is a past lease or, if its token is zero, a past wait.
type interval struct {
	client     *lease.Client
	token      lease.Token
	start, end lease.Instant
	cause      lease.Cause
	revoked    bool
}

// A timeline is the recent history of one lock.
type timeline struct {
	recent[interval]
	element *list.Element // in timelines.locks
}

func (t *timeline) size() int { return t.bytes + t.len*intervalBytes }

// timelines bounds the memory of all timelines together.
type timelines struct {
	locks list.List // of *lockRecord, least recently extended first
	bytes int
}

// record adds an interval to the lock's timeline for each event that ends a lease or a wait.
func (ts *timelines) record(l *lockRecord, events []lease.Event) {
	for i := range events {
		switch e := &events[i]; {
		case e.Type == lease.EventLeaseEnded, e.Type == lease.EventWithdrawn:
			ts.add(l, interval{e.Client, e.Token, e.Since, e.At, e.Cause, e.Revoked}, sessionSize(e.Client))
		case e.FromQueue: // the session's size is counted later, when its lease ends
			ts.add(l, interval{client: e.Client, start: e.At.Add(-e.Waited), end: e.At}, 0)
		}
	}
}

func (ts *timelines) add(l *lockRecord, x interval, bytes int) {
	if l.timeline == nil {
		l.timeline = &timeline{element: ts.locks.PushBack(l)}
	}
	t := l.timeline
	ts.locks.MoveToBack(t.element)
	ts.bytes -= t.size()
	t.add(x, bytes, maxTimelineIntervals, maxTimelineBytes)
	for ts.bytes += t.size(); ts.bytes > maxAllTimelinesBytes; {
		ts.drop(ts.locks.Front().Value.(*lockRecord))
	}
}

// drop deletes the timeline of l, if it has one.
func (ts *timelines) drop(l *lockRecord) {
	if t := l.timeline; t != nil {
		ts.locks.Remove(t.element)
		ts.bytes -= t.size()
		l.timeline = nil
	}
}

func (v view) timeline(lock string) (out []*pb.Interval) {
	l := v.m.locks.get(lock)
	if l == nil || l.timeline == nil {
		return nil
	}
	for i := range l.timeline.len {
		x := l.timeline.at(i).item
		out = append(out, &pb.Interval{
			Session:  clientToProto(x.client),
			Token:    int64(x.token),
			Duration: durationpb.New(time.Duration(x.end.Sub(x.start))),
			EndedAgo: v.since(x.end),
			Cause:    pb.Cause(x.cause),
			Revoked:  x.revoked,
		})
	}
	return out
}

type problems struct{ deadlocks, expiries, rejectedWrites recent[problem] }

type problem struct {
	loggedEvent
	revision uint64
}

// recordProblem retains e, the newest event, if it is a problem.
func (s *liveState) recordProblem(e *lease.Event) {
	var buffer *recent[problem]
	bytes := len(e.Lock)
	switch {
	case e.Type == lease.EventDeadlock:
		buffer, bytes = &s.problems.deadlocks, bytes+sessionSize(e.Client)
		for _, edge := range e.Detail.Deadlock.Through {
			bytes += len(edge.Lock) + sessionSize(edge.Blocker)
		}
	case e.Type == lease.EventLeaseEnded && (e.Cause == lease.CauseExpired || e.Cause == lease.CauseSessionExpired):
		buffer, bytes = &s.problems.expiries, bytes+sessionSize(e.Client)
	case e.Type == lease.EventWriteRejected:
		buffer, bytes = &s.problems.rejectedWrites, bytes+len(e.Detail.Key)
	default:
		return
	}
	buffer.add(problem{loggedEvent{*e, s.epoch}, s.events.revision}, bytes, maxProblems, maxProblemBytes)
}

func (v view) listProblems(req *pb.ListProblemsRequest) *pb.Response {
	filter := newEventFilter(&pb.ListEventsRequest{Prefix: req.GetLock(), SessionId: req.GetSessionId()}, v.user)
	newest := func(buffer *recent[problem]) []*pb.Event {
		p := page[*pb.Event]{limit: req.GetPageSize(), maxBytes: maxPageBytes / 3} // three lists share a page
		for i := buffer.len - 1; i >= 0 && !p.full(); i-- {
			v.m.live.examined++
			x := &buffer.at(i).item
			if filter.matches(&x.loggedEvent) && (req.GetLock() == "" || x.Lock == req.Lock) &&
				(req.GetMaxRevision() == 0 || x.revision <= req.MaxRevision) {
				e := x.toProto(x.revision)
				redactCycle(e.Cycle, v.user)
				p.add(e)
			}
		}
		return p.items
	}
	all := &v.m.live.problems
	resp := &pb.ListProblemsResponse{
		Deadlocks: newest(&all.deadlocks), Expiries: newest(&all.expiries), RejectedWrites: newest(&all.rejectedWrites),
	}
	return &pb.Response{Result: &pb.Response_ListProblems{ListProblems: resp}}
}

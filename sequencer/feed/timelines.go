package feed

import (
	"container/list"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/internal/wire"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// This file keeps the latest leases and waits of each lock, so that the console can show whether
// the current hold is unusually long.

const (
	maxTimelineIntervals = 32
	maxTimelineBytes     = 4 << 10

	// Timelines do not count against any quota. Beyond maxAllTimelinesBytes, the least recently
	// updated ones are dropped. intervalBytes estimates the size of one interval, including the
	// ended session that the interval may keep in memory.
	maxAllTimelinesBytes = 16 << 20
	intervalBytes        = 512
)

// An interval is a past lease or, if its token is zero, a past wait.
type interval struct {
	client     *lease.ClientInfo
	token      lease.Token
	start, end lease.Instant
	cause      lease.Cause
	revoked    bool
	latest     int64
	once       string
	successor  *lease.Successor
	outcome    lease.Outcome
}

// A timeline is the recent history of one lock.
type timeline struct {
	recent[interval]
	element *list.Element // in timelines.order
}

func (t *timeline) size() int { return t.bytes + t.len*intervalBytes }

// timelines holds the timelines of all locks, and bounds their total memory.
type timelines struct {
	byLock map[string]*timeline
	order  list.List // of lock names, least recently extended first
	bytes  int

	// joined says when each waiting set joined its current queue, by session ID. Its events have
	// only the start of its whole wait (N15).
	joined map[string]lease.Instant
}

// record adds an interval to the lock's timeline if e ends a lease or a wait, and adds the outcome of
// a job to its intervals.
func (ts *timelines) record(e *lease.Event) {
	switch {
	case e.Type == lease.EventQueued && e.InSet():
		ts.joined[e.Client.ID] = e.At
	case e.Type == lease.EventLeaseEnded:
		ts.addEnd(e, e.Since)
	case e.Type == lease.EventWithdrawn:
		// A wait that ends with a move to another queue is left out. Many sets may move again and again,
		// which would push all leases out of the timeline.
		if start, ok := ts.leaveQueue(e); ok && e.Cause != lease.CauseMoved {
			ts.addEnd(e, start)
		}
	case e.Type == lease.EventClientEnded && e.Detail != nil:
		for _, lock := range e.Detail.Locks {
			ts.addOutcome(lock, e.Client, e.Detail.Outcome)
		}
	case e.FromQueue:
		if start, ok := ts.leaveQueue(e); ok {
			// The session and the value are counted later, when the lease ends.
			ts.add(e.Lock, interval{client: e.Client, start: start, end: e.At, latest: e.Latest, once: e.Once}, 0)
		}
	}
}

// addOutcome adds an outcome to the client's last interval on a lock, if it has one.
func (ts *timelines) addOutcome(lock string, client *lease.ClientInfo, outcome lease.Outcome) {
	t := ts.byLock[lock]
	if t == nil {
		return
	}
	for i := t.len - 1; i >= 0; i-- {
		if past := &t.at(i).item; past.client == client {
			past.outcome = outcome
			return
		}
	}
}

// leaveQueue returns when the request of e began to wait at its lock. That is unknown for a set
// that was queued before the feed began.
func (ts *timelines) leaveQueue(e *lease.Event) (start lease.Instant, ok bool) {
	if !e.InSet() {
		return e.At.Add(-e.Waited), true
	}
	start, ok = ts.joined[e.Client.ID]
	delete(ts.joined, e.Client.ID)
	return start, ok
}

// addEnd adds the lease that e ends, or the wait that it ends without a grant.
func (ts *timelines) addEnd(e *lease.Event, start lease.Instant) {
	ended := interval{
		client:  e.Client,
		token:   e.Token,
		start:   start,
		end:     e.At,
		cause:   e.Cause,
		revoked: e.Revoked,
		latest:  e.Latest,
		once:    e.Once,
	}
	bytes := wire.SessionSize(e.Client) + len(e.Once)
	if e.Cause == lease.CauseReplaced {
		ended.successor = e.Detail.Successor
		if c := ended.successor.Client; c != nil {
			bytes += wire.SessionSize(c)
		}
	}
	ts.add(e.Lock, ended, bytes)
}

func (ts *timelines) add(lock string, ended interval, bytes int) {
	t := ts.byLock[lock]
	if t == nil {
		t = &timeline{element: ts.order.PushBack(lock)}
		ts.byLock[lock] = t
	}
	ts.order.MoveToBack(t.element)
	ts.bytes -= t.size()
	t.add(ended, bytes, maxTimelineIntervals, maxTimelineBytes)
	ts.bytes += t.size()
	for ts.bytes > maxAllTimelinesBytes {
		ts.drop(ts.order.Front().Value.(string))
	}
}

// drop deletes the timeline of a lock, if it has one.
func (ts *timelines) drop(lock string) {
	if t := ts.byLock[lock]; t != nil {
		ts.order.Remove(t.element)
		ts.bytes -= t.size()
		delete(ts.byLock, lock)
	}
}

// Timeline returns the recent leases and waits of a lock, in the order in which they ended (A6).
// Their durations include outages in which the engine's clock stood still, so that they can be
// converted to times of day. The instant now must not precede the newest event.
func (f *Feed) Timeline(lock string, now lease.Instant) []*pb.Interval {
	t := f.timelines.byLock[lock]
	if t == nil {
		return nil
	}
	var out []*pb.Interval
	for i := range t.len {
		past := t.at(i).item
		duration := f.tracker.length(span{past.start, past.end})
		endedAgo := f.tracker.length(span{past.end, now})
		out = append(out, &pb.Interval{
			Session:   wire.Session(past.client),
			Token:     int64(past.token),
			Duration:  durationpb.New(duration),
			EndedAgo:  durationpb.New(endedAgo),
			Cause:     pb.Cause(past.cause),
			Revoked:   past.revoked,
			Latest:    past.latest,
			Once:      past.once,
			Successor: wire.Successor(past.successor),
			Outcome:   wire.Outcome(past.outcome),
		})
	}
	return out
}

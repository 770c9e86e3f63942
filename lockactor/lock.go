package lockactor

import (
	"container/heap"

	"github.com/leasekeeper/lkactor/lockactor/cell"
	"github.com/leasekeeper/lkactor/lockactor/lease"
)

// A Lock is the state of one lock. It is not safe for concurrent use.
type Lock struct {
	name    string
	counter lease.Token // the last token issued (Q2)

	holders   list         // in token order
	queue     list         // oldest first
	spare     *entry       // an unused entry that saves the next allocation, or nil
	deadlines deadlineHeap // the same entries as holders, ordered by deadline
	minHold   *lease.Lease // the ended lease that blocks the lock until its Deadline (N10)
	slots     slotSet      // the semaphore slots in use (N11)

	store cell.Cell
}

// New returns an unused lock whose counter and highest accepted token are floor (E4).
func New(name string, floor lease.Token) Lock {
	return Lock{name: name, counter: floor, store: cell.New(floor, nil)}
}

// Handle executes c and stores the outcome in r.
func (l *Lock) Handle(c *Command, r *Reply) {
	r.OK, r.Joined, r.Events = true, false, r.Events[:0]
	switch c.Op {
	case Acquire:
		r.OK = l.acquire(c, r)
	case Renew, Extend, Revoke:
		r.OK = l.moveDeadline(c, r)
	case Release:
		r.OK = l.end(c, r)
		l.advance(c.Now, r)
	case End:
		r.OK = l.end(c, r)
	case Expire:
		l.expire(c.Now, r)
	case Advance:
		l.advance(c.Now, r)
	case Write:
		r.OK = l.store.Write(c.Key, c.Value, c.Token)
	case Delete:
		r.OK = l.store.Delete(c.Key, c.Token)
	case RaiseFloor:
		accepted, values := l.store.Contents()
		l.counter, l.store = max(l.counter, c.Token), cell.New(max(accepted, c.Token), values)
	}
}

func (l *Lock) acquire(c *Command, r *Reply) bool {
	o := &c.Options
	free := l.queue.len == 0 && l.compatible(o)
	if !free && (o.NoWait || o.MaxQueue != 0 && uint32(l.queue.len) >= o.MaxQueue) {
		return false
	}
	e := l.newEntry()
	e.Lock, e.Client, e.Options, e.Since, e.Deadline = l.name, c.Client, *o, c.Now, lease.Never
	if free {
		l.grant(e, c.Now, r)
	} else {
		l.add(e)
		r.emit(lease.EventQueued, 0, c.Now, &e.Lease).Position = l.queue.len
	}
	return true
}

// compatible reports whether a request with options o can hold the lock now (L1, N10, N11).
func (l *Lock) compatible(o *lease.Options) bool {
	switch {
	case l.minHold != nil:
		return false
	case l.holders.len == 0:
		return true
	case o.Mode != lease.Shared || l.holders.first.Mode != lease.Shared:
		return false
	}
	return o.Limit == 0 || uint32(l.holders.len) < o.Limit
}

func (l *Lock) advance(now lease.Instant, r *Reply) {
	held := l.holders.len > 0
	for e := l.queue.first; e != nil && l.compatible(&e.Options); e = l.queue.first {
		l.queue.remove(e)
		waited := now.Sub(e.Since)
		granted := l.grant(e, now, r)
		granted.FromQueue, granted.Waited = true, waited
		r.Joined = held
	}
}

// grant turns e into a lease that starts now and has the next token (T2, Q2).
func (l *Lock) grant(e *entry, now lease.Instant, r *Reply) *lease.Event {
	l.counter++
	e.Token, e.Since = l.counter, now
	if e.TTL != 0 {
		e.Deadline = now.Add(e.TTL)
	}
	if e.Limit != 0 {
		e.Slot = l.slots.lowestFree()
	}
	l.add(e)
	return r.emit(lease.EventGranted, 0, now, &e.Lease)
}

// moveDeadline handles Renew, Extend and Revoke.
func (l *Lock) moveDeadline(c *Command, r *Reply) bool {
	e := l.find(c)
	switch {
	case e == nil || !e.Granted():
		return false
	case e.Revoked, c.Op == Extend && c.Deadline <= e.Deadline:
		return true
	case c.Op == Revoke:
		e.Deadline, e.Revoked = min(e.Deadline, c.Deadline), true
		r.emit(lease.EventRevoked, c.Cause, c.Now, &e.Lease)
	default:
		e.Deadline = c.Deadline
		r.emit(lease.EventRenewed, 0, c.Now, &e.Lease)
	}
	heap.Fix(&l.deadlines, int(e.heapIndex))
	return true
}

func (l *Lock) end(c *Command, r *Reply) bool {
	e := l.find(c)
	switch {
	case e == nil:
		// Compare ages, not pointers: a snapshot stores its own copy of a minimum hold's session.
		if h := l.minHold; c.SkipMinHold && h != nil && h.Token == c.Token && h.Client.Age == c.Client.Age {
			l.endMinHold(c.Cause, c.Now, r)
		}
		return false
	case e.Granted():
		l.endLease(e, c.Cause, c.SkipMinHold, c.Now, r)
	default:
		r.emit(lease.EventWithdrawn, c.Cause, c.Now, &e.Lease).Waited = c.Now.Sub(e.Since)
		l.remove(e)
	}
	return true
}

func (l *Lock) expire(now lease.Instant, r *Reply) {
	for len(l.deadlines) > 0 && l.deadlines[0].Deadline <= now {
		l.endLease(l.deadlines[0], lease.CauseExpired, false, now, r)
	}
	if l.minHold != nil && l.minHold.Deadline <= now {
		l.endMinHold(lease.CauseExpired, now, r)
	}
}

// endLease removes a holder, and starts a minimum hold if the lease ended too soon (N10).
func (l *Lock) endLease(e *entry, cause lease.Cause, skipMinHold bool, now lease.Instant, r *Reply) {
	r.emit(lease.EventLeaseEnded, cause, now, &e.Lease)
	if until := e.Since.Add(e.MinHold); now < until && !e.Revoked && !skipMinHold {
		l.minHold = &lease.Lease{Lock: l.name, Client: e.Client, Token: e.Token, Deadline: until}
		r.emit(lease.EventMinHoldStarted, 0, now, l.minHold)
	}
	l.remove(e)
}

func (l *Lock) endMinHold(cause lease.Cause, now lease.Instant, r *Reply) {
	r.emit(lease.EventMinHoldEnded, cause, now, l.minHold)
	l.minHold = nil
}

package lockactor

import (
	"errors"
	"fmt"
	"iter"

	"github.com/leasekeeper/lkactor/lockactor/cell"
	"github.com/leasekeeper/lkactor/lockactor/lease"
)

// Name returns the lock's name.
func (l *Lock) Name() string { return l.name }

// LastToken returns the value of the token counter (Q2).
func (l *Lock) LastToken() lease.Token { return l.counter }

// InUse reports whether the lock has a holder, a waiter or a minimum hold.
func (l *Lock) InUse() bool { return l.holders.len > 0 || l.queue.len > 0 || l.minHold != nil }

// Holders returns the leases in token order.
func (l *Lock) Holders() iter.Seq[lease.Lease] { return l.holders.all }

// NumHolders returns the number of leases.
func (l *Lock) NumHolders() int { return int(l.holders.len) }

// Waiters returns the queued requests, oldest first.
func (l *Lock) Waiters() iter.Seq[lease.Lease] { return l.queue.all }

// NumWaiters returns the length of the queue.
func (l *Lock) NumWaiters() int { return int(l.queue.len) }

// Waiter returns a queued request and its position. 1 is next in line.
func (l *Lock) Waiter(ref lease.Ref) (request lease.Lease, position int) {
	e := ref.(*entry)
	return e.Lease, l.queue.position(e)
}

// MinHold returns the ended lease that blocks the lock until its Deadline, or nil (N10). The
// caller must not modify it.
func (l *Lock) MinHold() *lease.Lease { return l.minHold }

// Store returns the highest accepted token and the stored values. The caller must not modify the
// map.
func (l *Lock) Store() (accepted lease.Token, values map[string]string) { return l.store.Contents() }

// Deadline returns when the lock next needs an [Expire] command, or [lease.Never].
func (l *Lock) Deadline() lease.Instant {
	switch {
	case l.minHold != nil:
		return l.minHold.Deadline
	case len(l.deadlines) > 0:
		return l.deadlines[0].Deadline
	}
	return lease.Never
}

// State is the content of a lock in a snapshot (P1).
type State struct {
	Name      string
	LastToken lease.Token
	Accepted  lease.Token
	Values    map[string]string
	Leases    []lease.Lease // the holders in token order, then the queue; Refs are ignored
	MinHold   *lease.Lease
}

// Restore returns a lock with state s, and takes ownership of s. It returns an error if a live
// engine could not have reached that state.
func Restore(s State) (Lock, error) {
	l := Lock{name: s.Name, counter: s.LastToken, minHold: s.MinHold, store: cell.New(s.Accepted, s.Values)}
	if s.Accepted < 0 || s.Accepted > s.LastToken || s.LastToken > lease.MaxMagnitude {
		return l, fmt.Errorf("accepted token %d or last token %d is out of range", s.Accepted, s.LastToken)
	}
	var previous lease.Token
	for _, x := range s.Leases {
		if x.Granted() {
			if x.Token <= previous || x.Token > s.LastToken {
				return l, fmt.Errorf("token %d is out of order or was never issued", x.Token)
			}
			if !l.compatible(&x.Options) || x.Limit != 0 && (x.Slot >= x.Limit || l.slots.has(x.Slot)) {
				return l, fmt.Errorf("the lease with token %d conflicts with another", x.Token)
			}
			previous = x.Token
		}
		e := l.newEntry()
		e.Lease, e.Ref = x, e
		l.add(e)
	}
	if head := l.queue.first; head != nil && l.compatible(&head.Options) {
		return l, errors.New("the first waiter should have been granted the lock")
	}
	return l, nil
}

package lockactor

import (
	"errors"
	"fmt"
	"math"

	"github.com/leasekeeper/lkactor/lockactor/cell"
	"github.com/leasekeeper/lkactor/lockactor/lease"
)

func (l *Lock) inUse() bool { return l.holders.len > 0 || l.queue.len > 0 || l.minHold != nil }

func (l *Lock) summary() Summary {
	s := Summary{
		LastToken:  l.counter,
		Accepted:   l.store.Accepted(),
		Deadline:   lease.Never,
		Holders:    int(l.holders.len),
		Waiters:    int(l.queue.len),
		Values:     l.store.Len(),
		ValueBytes: l.store.Bytes(),
		MinHold:    l.minHold != nil,
	}
	if l.minHold != nil {
		s.Deadline = l.minHold.Deadline
	} else if len(l.deadlines) > 0 {
		s.Deadline = l.deadlines[0].Deadline
	}
	return s
}

func (l *Lock) describe(q *Describe) (*Description, error) {
	d := &Description{
		Holders: l.holders.appendTo(nil, q.MaxHolders),
		Waiters: l.queue.appendTo(nil, q.MaxWaiters),
		MinHold: clone(l.minHold),
	}
	if q.Waiter == nil {
		return d, nil
	}
	e := l.find(q.Waiter, 0)
	if e == nil || e.Granted() {
		return nil, fmt.Errorf("lockactor: client %q is not queued for lock %q", q.Waiter.Name, l.name)
	}
	d.Request = clone(&e.Entry)
	d.Position = l.queue.position(e)
	return d, nil
}

func (l *Lock) findHolder(token lease.Token) *lease.Entry {
	for e := l.holders.first; e != nil; e = e.next {
		if e.Token == token {
			return clone(&e.Entry)
		}
	}
	return nil
}

// clone returns a copy of l, or nil if l is nil.
func clone(l *lease.Entry) *lease.Entry {
	if l == nil {
		return nil
	}
	return new(*l)
}

func (l *Lock) state() *State {
	leases := l.holders.appendTo(nil, math.MaxInt)
	leases = l.queue.appendTo(leases, math.MaxInt)
	return &State{
		Name:      l.name,
		LastToken: l.counter,
		Store:     l.store.Clone(),
		Leases:    leases,
		MinHold:   clone(l.minHold),
	}
}

func (l *Lock) unload() (*State, error) {
	if l.inUse() {
		return nil, fmt.Errorf("lockactor: lock %q is in use and cannot be unloaded", l.name)
	}
	s := &State{Name: l.name, LastToken: l.counter, Store: l.store}
	l.name = ""
	l.store = cell.Cell{}
	return s, nil
}

func (l *Lock) load(s *State) error {
	if l.inUse() {
		return fmt.Errorf("lockactor: lock %q is in use and cannot be replaced", l.name)
	}
	if s.Name == "" {
		return errors.New("lockactor: State.Name must be set")
	}
	accepted := s.Store.Accepted()
	if accepted < 0 || s.LastToken < 0 {
		return fmt.Errorf("lockactor: accepted token %d or last token %d is negative", accepted, s.LastToken)
	}

	// An idle lock has no nodes, so loading one needs no new lists. That is the usual case, and
	// it allocates nothing.
	if len(s.Leases) > 0 || s.MinHold != nil {
		var loaded Lock
		if err := loaded.loadLeases(s); err != nil {
			return fmt.Errorf("lockactor: %w", err)
		}
		*l = loaded
	}
	l.name = s.Name
	l.counter = s.LastToken
	l.store = s.Store
	return nil
}

// loadLeases adds the holders, waiters and minimum hold of s to an empty lock.
func (l *Lock) loadLeases(s *State) error {
	l.minHold = clone(s.MinHold)
	if l.minHold != nil && l.minHold.Client == nil {
		return errors.New("the minimum hold has no client")
	}
	var previous lease.Token
	for _, x := range s.Leases {
		if x.Client == nil || l.find(x.Client, 0) != nil {
			return errors.New("each lease or request must have a client of its own")
		}
		x.Lock = s.Name
		if !x.Granted() {
			l.queue.push(l.newNode(x))
			continue
		}
		if x.Token <= previous || x.Token > s.LastToken {
			return fmt.Errorf("token %d is out of order or was never issued", x.Token)
		}
		badSlot := x.Limit != 0 && (x.Slot >= x.Limit || l.slots.has(x.Slot))
		if badSlot || !l.compatible(&x.Options) {
			return fmt.Errorf("the lease with token %d conflicts with another", x.Token)
		}
		previous = x.Token
		l.addHolder(l.newNode(x))
	}
	if l.queue.len > 0 && l.compatible(&l.queue.first.Options) {
		return errors.New("the first waiter should have been granted the lock")
	}
	return nil
}

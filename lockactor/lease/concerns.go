package lease

import "iter"

// This file decides which locks and clients an event concerns. Every view that selects events by
// lock or by client uses it, so that none of them gives an all-clear where another shows a problem.

// Locks yields the locks that e concerns, possibly more than once.
func (e *Event) Locks() iter.Seq[string] {
	return func(yield func(string) bool) {
		stopped := false
		add := func(lock string) { stopped = stopped || lock != "" && !yield(lock) }
		add(e.Lock)
		if e.Detail == nil {
			return
		}
		for _, lock := range e.Detail.Locks {
			add(lock)
		}
		if d := e.Detail.Deadlock; d != nil {
			add(d.Lock)
			for _, wait := range d.Through {
				add(wait.Lock)
			}
			if d.Resize != nil {
				add(d.Resize.Lock)
			}
		}
	}
}

// Clients yields the clients that e concerns, possibly more than once.
func (e *Event) Clients() iter.Seq[*ClientInfo] {
	return func(yield func(*ClientInfo) bool) {
		stopped := false
		add := func(c *ClientInfo) { stopped = stopped || c != nil && !yield(c) }
		add(e.Client)
		if e.Detail == nil {
			return
		}
		if s := e.Detail.Successor; s != nil {
			add(s.Client)
		}
		if d := e.Detail.Deadlock; d != nil {
			add(d.Requester)
			for _, member := range d.Members {
				add(member)
			}
			for _, wait := range d.Through { // Members can be incomplete
				add(wait.Waiter)
				add(wait.Blocker)
			}
		}
	}
}

package story

import (
	"container/list"
	"maps"
	"slices"

	"github.com/leasekeeper/lkactor/lockactor/lease"
)

// State is the state of all locks as the events so far make it. It belongs to its [Story],
// and is there to be looked at between two operations.
type State struct {
	locks   map[string]*lock
	waiting map[string]*Claim            // by client: it waits for at most one lock (C1)
	holding map[string]map[string]*Claim // by client and lock
}

// lock is what is known of one lock.
type lock struct {
	holders, queue claims
	grants         map[lease.Token]string // who was granted a token
	endings        map[string]*Ending     // the last one of each client
	latest         *Ending                // the last one of all
	accepted       *Write
}

func newState() *State {
	return &State{
		locks: map[string]*lock{}, waiting: map[string]*Claim{}, holding: map[string]map[string]*Claim{},
	}
}

// Locks gives the names of all locks that anything has happened to, ascending (O10).
func (s *State) Locks() []string { return slices.Sorted(maps.Keys(s.locks)) }

// Holders gives the leases of a lock, by token, lowest first.
func (s *State) Holders(lock string) []Claim { return s.Use(lock, -1).Holders }

// Queue gives the requests of a lock, oldest first.
func (s *State) Queue(lock string) []Claim { return s.Use(lock, -1).Queue }

// Use is who has a lock and who waits for it.
type Use struct {
	Holders, Queue []Claim // the first of them, in the order of [State.Holders] and [State.Queue]
	Held, Queued   int     // how many there are of each
}

// Use gives the first holders and requests of a lock, at most so many of each; a negative
// number is no limit. It looks at no more than it gives.
func (s *State) Use(lock string, most int) Use {
	l := s.peek(lock)
	return Use{l.holders.list(most), l.queue.list(most), l.holders.size(), l.queue.size()}
}

// Claim gives what a client has of a lock; nil if that is nothing.
func (s *State) Claim(lock, client string) *Claim {
	l := s.peek(lock)
	if c := l.holders.find(client); c != nil {
		return c.copy()
	}
	return l.queue.find(client).copy()
}

// Waiting gives the request of a client that waits; nil if it does not.
func (s *State) Waiting(client string) *Claim { return s.waiting[client].copy() }

// Holding gives the leases of a client, ascending by the name of the lock.
func (s *State) Holding(client string) []Claim {
	held := s.holding[client]
	all := make([]Claim, 0, len(held))
	for _, lock := range slices.Sorted(maps.Keys(held)) {
		all = append(all, *held[lock])
	}
	return all
}

// Last gives how what a client had of a lock ended last; nil if nothing has ended.
func (s *State) Last(lock, client string) *Ending { return s.peek(lock).endings[client] }

// Accepted gives the write with the highest token that a lock's store has accepted, the
// latest of those under that token; nil if there is none (F1).
func (s *State) Accepted(lock string) *Write { return s.peek(lock).accepted }

func newLock() *lock {
	return &lock{
		holders: newClaims(), queue: newClaims(),
		grants: map[lease.Token]string{}, endings: map[string]*Ending{},
	}
}

// lock gives the record of a lock, made if there is none.
func (s *State) lock(name string) *lock {
	l := s.locks[name]
	if l == nil {
		l = newLock()
		s.locks[name] = l
	}
	return l
}

// peek gives the record of a lock to be looked at.
func (s *State) peek(name string) *lock {
	if l := s.locks[name]; l != nil {
		return l
	}
	return newLock()
}

// hold enters a lease.
func (s *State) hold(l *lock, c *Claim) {
	l.holders.push(c)
	l.grants[c.Token] = c.Client
	held := s.holding[c.Client]
	if held == nil {
		held = map[string]*Claim{}
		s.holding[c.Client] = held
	}
	held[c.Lock] = c
}

// leave takes out what a client has of a lock.
func (s *State) leave(l *lock, name, client string) *Claim {
	c := l.holders.pull(client)
	if c == nil {
		delete(s.waiting, client)
		return l.queue.pull(client)
	}
	if held := s.holding[client]; len(held) > 1 {
		delete(held, name)
	} else {
		delete(s.holding, client)
	}
	return c
}

func (c *Claim) copy() *Claim {
	if c == nil {
		return nil
	}
	same := *c
	return &same
}

// claims are claims in an order that only ever grows at the end, found by client.
type claims struct {
	order    *list.List // of *Claim
	byClient map[string]*list.Element
}

func newClaims() claims { return claims{order: list.New(), byClient: map[string]*list.Element{}} }

func (r *claims) size() int { return r.order.Len() }

func (r *claims) push(c *Claim) { r.byClient[c.Client] = r.order.PushBack(c) }

// pull takes out the claim of a client; nil if there is none.
func (r *claims) pull(client string) *Claim {
	e := r.byClient[client]
	if e == nil {
		return nil
	}
	delete(r.byClient, client)
	return r.order.Remove(e).(*Claim)
}

func (r *claims) find(client string) *Claim {
	if e := r.byClient[client]; e != nil {
		return e.Value.(*Claim)
	}
	return nil
}

// last gives the claim at the end; nil if there is none.
func (r *claims) last() *Claim {
	if e := r.order.Back(); e != nil {
		return e.Value.(*Claim)
	}
	return nil
}

// list gives the first of the claims, at most so many; all of them for a negative number.
func (r *claims) list(most int) []Claim {
	if most < 0 || most > r.size() {
		most = r.size()
	}
	all := make([]Claim, 0, most)
	for e := r.order.Front(); len(all) < most; e = e.Next() {
		all = append(all, *e.Value.(*Claim))
	}
	return all
}

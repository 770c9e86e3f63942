package review

import (
	"cmp"
	"container/list"
	"maps"
	"slices"

	"github.com/google/btree"

	"github.com/leasekeeper/lkactor/lockactor/fence/cell"
	"github.com/leasekeeper/lkactor/lockactor/lease"
)

// A service is a model of the plain rules whose state can be edited. To follow a faulty production
// service, the review needs states that the engine refuses to represent, such as a repeated token.
// TestServiceMatchesEngine checks that an unedited service behaves like the engine.
type service struct {
	now      lease.Instant
	lastAge  lease.Age
	locks    map[string]*lockState
	clients  map[string]*clientState
	expiries *btree.BTreeG[*claim] // all leases, earliest expiry first
	editing  bool                  // the current change is an edit, not a consequence of the rules

	// onChange is called after a claim has changed.
	onChange func(change)
	// abort ends one claim of a deadlock victim, and findVictims chooses the victims.
	abort       func(*claim)
	findVictims func(requester *clientState) []*clientState
	joined      bool // a waiter has joined existing holders since the last search
}

type lockState struct {
	name           string
	counter        lease.Token
	holders, queue list.List // of *claim
	store          cell.Cell
}

type clientState struct {
	lease.Client // Age is zero while the client is not registered
	held         map[string]*claim
	waiting      *claim
}

// A claim is a lease or, if its token is zero, a queued request.
type claim struct {
	pair
	mode      lease.Mode
	ttl       lease.Duration
	token     lease.Token
	expiresAt lease.Instant
	element   *list.Element
}

func (c *claim) granted() bool { return c.token != 0 }

type change struct {
	*claim
	event     lease.EventType
	cause     lease.Cause
	at        lease.Instant
	fromQueue bool
}

// A lockImage is a copy of a lock's counter and claims: the leases by token, then the queue.
type lockImage struct {
	counter lease.Token
	claims  []claim
}

func newService() *service {
	s := &service{
		now:      lease.MinInstant,
		locks:    make(map[string]*lockState),
		clients:  make(map[string]*clientState),
		onChange: func(change) {},
		expiries: btree.NewG(16, func(a, b *claim) bool {
			if a.expiresAt != b.expiresAt {
				return a.expiresAt < b.expiresAt
			}
			return cmp.Or(cmp.Compare(a.lock, b.lock), cmp.Compare(a.token, b.token), cmp.Compare(a.client, b.client)) < 0
		}),
	}
	s.abort, s.findVictims = s.abortClaim, s.youngestOnCycles
	return s
}

func (s *service) lock(name string) *lockState {
	if s.locks[name] == nil {
		s.locks[name] = &lockState{name: name}
	}
	return s.locks[name]
}

func (s *service) client(name string) *clientState {
	if s.clients[name] == nil {
		s.clients[name] = &clientState{Client: lease.Client{Name: name}, held: make(map[string]*claim)}
	}
	return s.clients[name]
}

// claim returns a client's lease or request on a lock, or nil.
func (s *service) claim(lock, client string) *claim {
	c := s.client(client)
	if c.waiting != nil && c.waiting.lock == lock {
		return c.waiting
	}
	return c.held[lock]
}

// leases returns the client's leases in lock-name order.
func (c *clientState) leases() []*claim {
	return slices.SortedFunc(maps.Values(c.held), func(a, b *claim) int { return cmp.Compare(a.lock, b.lock) })
}

func claimsIn(l *list.List) (claims []*claim) {
	for e := l.Front(); e != nil; e = e.Next() {
		claims = append(claims, e.Value.(*claim))
	}
	return claims
}

// holders returns the leases of a lock in token order.
func (s *service) holders(lock string) []*claim {
	holders := claimsIn(&s.lock(lock).holders)
	slices.SortStableFunc(holders, func(a, b *claim) int { return cmp.Compare(a.token, b.token) })
	return holders
}

// claims returns the leases of a lock in token order, and then its queue.
func (s *service) claims(lock string) []*claim {
	return append(s.holders(lock), claimsIn(&s.lock(lock).queue)...)
}

func (l *lockState) heldIn(mode lease.Mode) bool {
	return l.holders.Len() > 0 && l.holders.Front().Value.(*claim).mode == mode
}

// add makes c a holder or appends it to the queue, and registers its client (C2).
func (s *service) add(c *claim, at lease.Instant, fromQueue bool) {
	l, client, event := s.lock(c.lock), s.client(c.client), lease.EventQueued
	if client.Age == 0 {
		s.lastAge++
		client.Age = s.lastAge
	}
	if c.granted() {
		c.element, client.held[c.lock], event = l.holders.PushBack(c), c, lease.EventGranted
		s.expiries.ReplaceOrInsert(c)
	} else {
		c.element, client.waiting = l.queue.PushBack(c), c
	}
	s.onChange(change{claim: c, event: event, at: at, fromQueue: fromQueue})
}

// remove ends a claim without advancing the queue.
func (s *service) remove(c *claim, cause lease.Cause, at lease.Instant) {
	l, client, event := s.lock(c.lock), s.client(c.client), lease.EventWithdrawn
	if c.granted() {
		event = lease.EventLeaseEnded
		l.holders.Remove(c.element)
		delete(client.held, c.lock)
		s.expiries.Delete(c)
	} else {
		l.queue.Remove(c.element)
		client.waiting = nil
	}
	s.onChange(change{claim: c, event: event, cause: cause, at: at})
}

func (s *service) setExpiry(c *claim, at lease.Instant) {
	s.expiries.Delete(c)
	c.expiresAt = at
	s.expiries.ReplaceOrInsert(c)
}

// The remaining methods edit the state. They never advance a queue or look for deadlocks.

// setValue stores or deletes a value, and sets the highest accepted token.
func (s *service) setValue(lock, key, value string, stored bool, accepted lease.Token) {
	l := s.lock(lock)
	_, values := l.store.Contents()
	if values == nil {
		values = make(map[string]string)
	}
	if values[key] = value; !stored {
		delete(values, key)
	}
	l.store = cell.NewCell(accepted, values)
}

// erase removes a client's claim on a lock, if any.
func (s *service) erase(lock, client string) {
	if c := s.claim(lock, client); c != nil {
		s.editing = true
		s.remove(c, 0, s.now)
		s.editing = false
	}
}

// insert replaces a client's claim with c. A lease ignores the other holders. A request is granted
// if the lock is available, and is dropped if the client is waiting elsewhere.
func (s *service) insert(c claim) {
	s.erase(c.lock, c.client)
	s.editing = true
	if l := s.lock(c.lock); c.granted() {
		c.expiresAt = max(c.expiresAt, s.now+1)
		c.ttl = c.expiresAt.Sub(s.now)
		s.add(&c, s.now, false)
	} else if s.client(c.client).waiting == nil {
		counter := l.counter
		c.ttl = max(c.ttl, lease.MinTTLSeconds)
		s.request(&c)
		l.counter = counter
	}
	s.editing = false
}

func (s *service) image(lock string) lockImage {
	image := lockImage{counter: s.lock(lock).counter}
	for _, c := range s.claims(lock) {
		image.claims = append(image.claims, *c)
	}
	return image
}

func (s *service) restore(lock string, image lockImage) {
	for _, c := range s.claims(lock) {
		s.erase(lock, c.client)
	}
	for _, c := range image.claims {
		s.insert(c)
	}
	s.lock(lock).counter = image.counter
}

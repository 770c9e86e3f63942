package trace

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/escape"
	"github.com/leasekeeper/lkactor/deadlock"
	"github.com/leasekeeper/lkactor/lockactor/lease"
)

// A State holds the holders, queues and pool sizes that result from a sequence of events, so that
// "lkactor explain" can show them as they were at one time. The zero value is empty.
type State struct {
	entries map[holder]*Entry
	queues  map[string][]*Entry // by lock: the requests, in queue order
	sizes   map[string]*Entry   // by lock
	added   int
}

// A LockState is the state of one lock at one time.
type LockState struct {
	Event   string   `json:"event"` // always "state", to tell it from an [Event] in JSON output
	At      Time     `json:"at"`
	Lock    string   `json:"lock"`
	Holders []*Entry `json:"holders"`
	Waiters []*Entry `json:"waiters"` // in queue order
	MinHold *Entry   `json:"min_hold,omitzero"`
	Pool
}

// An Entry is a lease, a queued request, a minimum hold or a size, in the form of the event that
// began it.
type Entry struct {
	Event
	Revoked bool `json:"revoked,omitzero"`
	// Circular marks a holder of a semaphore that waits, through other clients, for the semaphore's
	// own queue. That is no deadlock, because another holder can still finish and free a slot, but
	// the queue then depends on those other holders (N11).
	Circular bool `json:"circular,omitzero"`

	order int
}

// Add applies the next event.
func (s *State) Add(e *Event) {
	if s.entries == nil || e.Kind == Gap {
		s.entries = make(map[holder]*Entry)
		s.queues = make(map[string][]*Entry)
		s.sizes = make(map[string]*Entry)
	}
	key := holder{e.Lock, e.Client}
	if e.Kind == MinHoldStarted || e.Kind == MinHoldEnded {
		key.client = "" // the same client may queue again meanwhile
	}
	switch e.Kind {
	case Queued, Granted, MinHoldStarted:
		s.remove(key)
		s.added++
		c := &Entry{Event: *e, Revoked: e.revoked, order: s.added}
		s.entries[key] = c
		if e.Kind == Queued {
			s.enqueue(c)
		}
	case Released, Expired, Withdrawn, Moved, Replaced, Skipped, MinHoldEnded:
		s.remove(key)
	case SizeSet:
		c := &Entry{Event: *e}
		c.others = nil // those jobs may stop waiting while the size stays
		s.sizes[e.Lock] = c
	case SizeRemoved:
		delete(s.sizes, e.Lock)
	case Renewed, Revoked:
		if c := s.entries[key]; c != nil {
			c.Expires = e.Expires
			if e.Kind == Revoked {
				c.Revoked = true
			}
		}
	}
}

// enqueue puts a request at its position. That need not be the end: a higher version takes the
// place of the request that it replaces (N13), and a set that comes from another queue is placed by
// its original arrival (N15).
func (s *State) enqueue(c *Entry) {
	queue := s.queues[c.Lock]
	i := len(queue)
	if c.position > 0 {
		i = min(i, c.position-1)
	}
	s.queues[c.Lock] = slices.Insert(queue, i, c)
}

func (s *State) remove(key holder) {
	c := s.entries[key]
	delete(s.entries, key)
	if c == nil || c.Kind != Queued {
		return
	}
	queue := s.queues[c.Lock]
	switch i := slices.Index(queue, c); {
	case len(queue) == 1:
		delete(s.queues, c.Lock)
	case i == 0: // the usual case must not copy a long queue
		s.queues[c.Lock] = queue[1:]
	default:
		s.queues[c.Lock] = slices.Delete(queue, i, i+1)
	}
}

// Locks returns the locks that are in use or have a size, and that involve the given lock and
// client as for [Event.Involves], in name order. The time only labels the result.
func (s *State) Locks(at Time, lock, client string) []*LockState {
	for _, queue := range s.queues {
		for i, c := range queue {
			c.order = s.added + 1 + i
		}
	}
	entries := slices.Collect(maps.Values(s.entries))
	entries = slices.AppendSeq(entries, maps.Values(s.sizes))
	slices.SortFunc(entries, func(a, b *Entry) int {
		return cmp.Or(strings.Compare(a.Lock, b.Lock), cmp.Compare(a.order, b.order))
	})
	s.markCircular(entries)
	involved := make(map[string]bool)
	for _, c := range entries {
		if c.Involves(lock, client) {
			involved[c.Lock] = true
		}
	}

	var locks []*LockState
	for _, c := range entries {
		if !involved[c.Lock] {
			continue
		}
		if len(locks) == 0 || locks[len(locks)-1].Lock != c.Lock {
			locks = append(locks, &LockState{Event: "state", At: at, Lock: c.Lock})
		}
		l := locks[len(locks)-1]
		switch c.Kind {
		case Granted:
			l.Holders = append(l.Holders, c)
		case Queued:
			l.Waiters = append(l.Waiters, c)
		case SizeSet:
			l.Pool = c.Pool
		default:
			l.MinHold = c
		}
	}
	return locks
}

// markCircular sets Circular in the entries, which must be sorted by lock, with the requests last
// and in queue order.
func (s *State) markCircular(entries []*Entry) {
	// A holder can be circular only if a waiter could be granted the lock while that holder stays.
	mayPassHolders := func(c *Entry) bool {
		return c.Kind == Queued && c.options.Limit > 0 && s.sizeOf(c.Lock).Limit(c.options.Limit) != 1
	}
	if !slices.ContainsFunc(entries, mayPassHolders) {
		return
	}
	// Rebuild the service's own wait-for graph from the entries, so that its search is not
	// implemented twice.
	var graph deadlock.Graph
	var response deadlock.Response
	var search deadlock.FindCircular
	clients := make(map[string]*lease.ClientInfo)
	types := map[Kind]lease.EventType{Queued: lease.EventQueued, Granted: lease.EventGranted}
	for i, c := range entries {
		if i == 0 || entries[i-1].Lock != c.Lock {
			search.Locks = append(search.Locks, len(search.Locks))
		}
		if clients[c.Client] == nil {
			clients[c.Client] = &lease.ClientInfo{Name: c.Client, Index: len(clients), Age: 1}
		}
		if eventType, ok := types[c.Kind]; ok {
			entry := lease.Entry{Lock: c.Lock, Client: clients[c.Client], Token: c.Token, Options: c.options}
			events := []lease.Event{{Type: eventType, Entry: entry}}
			update := &deadlock.Update{Lock: len(search.Locks) - 1, Size: s.sizeOf(c.Lock), Events: events}
			if _, err := graph.Handle(update, &response); err != nil {
				return // the events contradict each other, so there is no graph
			}
		}
	}
	if _, err := graph.Handle(&search, &response); err != nil {
		return
	}
	for _, c := range entries {
		c.Circular = c.Kind == Granted && response.Circular[c.Lock][clients[c.Client]]
	}
}

// sizeOf returns the stored size of a lock, or nil.
func (s *State) sizeOf(lock string) *lease.Size {
	c := s.sizes[lock]
	if c == nil || c.Size == nil {
		return nil
	}
	return &lease.Size{Slots: *c.Size}
}

// String describes the lock on several lines, without a final newline.
func (l *LockState) String() string {
	reference := &Event{At: l.At}
	lines := []string{escape.Terminal(l.Lock) + ":"}
	if l.Size != nil {
		lines = append(lines, "  "+l.describeSize(reference))
	}
	for _, c := range l.Holders {
		line := fmt.Sprintf("  held by %s%s with token %d since %s",
			describeOwner(c.session), c.describeOptions(), c.Token, reference.format(c.At))
		if c.Revoked {
			line += ", revoked"
		}
		if c.Expires.Valid {
			line += ", until " + reference.format(c.Expires)
		}
		lines = append(lines, line)
		if c.Circular && !l.IsPaused() { // during a pause, the queue depends on no holder
			lines = append(lines,
				"    it is itself waiting behind this queue, so the queue depends on the other holders")
		}
	}
	if c := l.MinHold; c != nil {
		lines = append(lines, fmt.Sprintf("  blocked until %s by the minimum hold of %s with token %d",
			reference.format(c.Expires), describeOwner(c.session), c.Token))
	}
	for i, c := range l.Waiters {
		waiter := describeClient(c.session)
		since := reference.format(c.At) + c.inheritance()
		if c.SetSize > 0 {
			since = fmt.Sprintf("%s for its %d locks", reference.format(c.WaitStart), c.SetSize)
		}
		lines = append(lines, fmt.Sprintf("  %d. %s%s has waited since %s", i+1, waiter, c.describeOptions(), since))
	}
	return strings.Join(lines, "\n")
}

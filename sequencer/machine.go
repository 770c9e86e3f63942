package sequencer

import (
	"cmp"
	"slices"
	"strings"

	"github.com/leasekeeper/lkactor/clientactor"
	"github.com/leasekeeper/lkactor/deadlock"
	"github.com/leasekeeper/lkactor/lockactor"
	"github.com/leasekeeper/lkactor/lockactor/lease"
)

// A Machine is the state machine of a lock service. It runs either plain operations or live
// commands, never both (E1). It is not safe for concurrent use.
//
// The machine changes a lock, a client or the graph only by sending it a command. Between commands
// no child is running, so the machine reads locks and clients directly to build responses.
type Machine struct {
	now     lease.Instant
	lastAge lease.Age   // C2
	floor   lease.Token // E4
	live    *liveState  // nil in a plain machine

	locks      table[lockRecord]   // by name
	clients    table[clientRecord] // by name, or by ID for sessions
	graph      deadlock.Graph
	waiters    int // the total length of all queues
	graphEdges int // the holders and waiters of the locks in the graph

	lockDeadlines    deadlines
	sessionDeadlines deadlines

	children *children // nil if commands run inline
	observer Observer

	// These are reused to avoid allocations.
	lockMsg   lockactor.Message
	clientMsg clientactor.Message
	graphMsg  deadlock.Message
	dueLocks  []*lockRecord
	synthetic []lease.Event
}

// A lockRecord is a lock and the sequencer's bookkeeping for it.
type lockRecord struct {
	lockactor.Lock
	index      int    // in Machine.locks
	actor      *child // nil unless the lock is in use and the machine runs on actors
	inGraph    bool
	graphEdges int // its part of Machine.graphEdges
	lockIndexState
	timeline *timeline // nil until a lease or wait ends; always nil in a plain machine

	storedBy    string // the user against whose quota the values count
	storedBytes int
}

// A clientRecord is a client and the sequencer's bookkeeping for it.
type clientRecord struct {
	clientactor.Client
	id    *lease.Client
	actor *child // nil unless the client is in use and the machine runs on actors
	// pendingAcquires counts the new acquires in the leader's lanes. It never affects a result.
	pendingAcquires int
}

// An Observer receives callbacks from a [Machine]. Any of them may be nil. They must not call the
// machine or retain their pointer arguments.
type Observer struct {
	// Event is called for each change of state, in order.
	Event func(*lease.Event)
	// Begin and End enclose each plain operation, including the expiries that it triggers. The runs
	// of a repeat are nested inside the repeat.
	Begin func(now lease.Instant, op *lease.Operation)
	End   func(*lease.Result)
}

// NewMachine returns an empty machine that runs inline, on the caller's goroutine.
func NewMachine() *Machine { return &Machine{now: lease.MinInstant} }

// Observe sets the machine's observer.
func (m *Machine) Observe(o Observer) { m.observer = o }

// Now returns the latest instant reached, or [lease.MinInstant] before the first operation.
func (m *Machine) Now() lease.Instant { return m.now }

// Stats describes the size of a machine and the work that it has done.
type Stats struct {
	Locks   int    // lock records, including idle ones
	Clients int    // open sessions or registered clients
	Waiters int    // queued requests
	Visits  uint64 // edges examined by deadlock searches

	Applied        uint64 // live commands applied since the log began
	ClusterVersion uint32 // the version of the live rules in force
	Leader         bool   // whether this member accepts requests; set by the actor only
}

// Stats returns the current statistics.
func (m *Machine) Stats() Stats {
	s := Stats{Locks: m.locks.len(), Clients: m.clients.len(), Waiters: m.waiters, Visits: m.graphMsg.Reply.Visits}
	if m.live != nil {
		s.Applied, s.ClusterVersion = m.live.applied, m.live.version
	}
	return s
}

// ensureLock returns the record of a lock, creating it at the token floor if necessary (E4).
func (m *Machine) ensureLock(name string) *lockRecord {
	if l := m.locks.get(name); l != nil {
		return l
	}
	return m.addLock(lockactor.New(strings.Clone(name), m.floor))
}

// peekLock is like ensureLock, but does not keep a new record. The result is for reading only.
func (m *Machine) peekLock(name string) *lockactor.Lock {
	if l := m.locks.get(name); l != nil {
		return &l.Lock
	}
	return new(lockactor.New(name, m.floor))
}

func (m *Machine) addLock(state lockactor.Lock) *lockRecord {
	l := &lockRecord{Lock: state}
	l.index = m.locks.add(l.Name(), l)
	return l
}

func (m *Machine) addClient(key string, id *lease.Client, state clientactor.Client) *clientRecord {
	c := &clientRecord{Client: state, id: id}
	id.Index = m.clients.add(key, c)
	return c
}

// askLock sends cmd to a lock, and forwards the resulting events to the graph, the clients and the
// observer. The reply is valid until the next call.
func (m *Machine) askLock(l *lockRecord, cmd lockactor.Command) *lockactor.Reply {
	if m.live != nil {
		m.preserveLock(l)
	}
	msg := &m.lockMsg
	msg.Command = cmd
	msg.Command.Now = m.now
	m.waiters -= l.NumWaiters()
	if m.children != nil {
		m.children.askLock(l, msg)
	} else {
		l.Handle(&msg.Command, &msg.Reply)
	}
	m.waiters += l.NumWaiters()

	events := msg.Reply.Events
	m.lockDeadlines.set(l.index, l.Deadline())
	m.updateGraph(l, events)
	for i := range events {
		m.emit(&events[i])
	}
	if m.live != nil {
		m.live.locks.update(l, m.now)
		m.live.timelines.record(l, events)
	}
	return &msg.Reply
}

// changeLease sends cmd to the named lock, addressed to the lease or request that c has on that
// lock, if any.
func (m *Machine) changeLease(c *clientRecord, lock string, cmd lockactor.Command) *lockactor.Reply {
	l := m.locks.get(lock)
	if l == nil {
		return new(lockactor.Reply)
	}
	cmd.Client, cmd.Ref = c.id, c.Ref(l.Name())
	return m.askLock(l, cmd)
}

// askClient sends cmd to a client.
func (m *Machine) askClient(c *clientRecord, cmd clientactor.Command) clientactor.Verdict {
	if m.live != nil {
		m.preserveSession(c)
	}
	msg := &m.clientMsg
	msg.Command = cmd
	msg.Command.Now = m.now
	if m.children != nil {
		m.children.askClient(c, msg)
	} else {
		msg.Verdict = c.Handle(&msg.Command)
	}
	if s := c.Session(); s != nil {
		m.sessionDeadlines.set(c.id.Index, s.Deadline)
	}
	return msg.Verdict
}

// askGraph sends cmd to the wait-for graph. The reply is valid until the next call.
func (m *Machine) askGraph(cmd deadlock.Command) *deadlock.Reply {
	msg := &m.graphMsg
	msg.Command = cmd
	if m.children != nil {
		m.children.askGraph(msg)
	} else {
		m.graph.Handle(&msg.Command, &msg.Reply)
	}
	return &msg.Reply
}

// emit delivers an event to its client, the event log and the observer.
func (m *Machine) emit(e *lease.Event) {
	switch e.Type {
	case lease.EventWriteRejected, lease.EventMinHoldStarted, lease.EventMinHoldEnded:
		// A write has no client, and a minimum hold may outlive its session.
	default:
		m.askClient(m.clients.at(e.Client.Index), clientactor.Command{Op: clientactor.Notify, Event: e})
	}
	if m.live != nil {
		if e.Cause == lease.CauseRevoked {
			e.Detail = &lease.EventDetail{User: m.live.user}
		}
		m.live.events.append(loggedEvent{*e, m.live.epoch})
		m.live.chargeEvent(e)
		m.live.recordProblem(e)
		m.live.activity.record(e)
	}
	if m.observer.Event != nil {
		m.observer.Event(e)
	}
}

// emitClientEvent emits an event that concerns no particular lock.
func (m *Machine) emitClientEvent(t lease.EventType, cause lease.Cause, c *clientRecord) {
	m.emit(&lease.Event{Type: t, Cause: cause, At: m.now, Lease: lease.Lease{Client: c.id}})
}

// observed reports whether events are visible outside the machine. If not, their order within an
// instant does not matter and deadlocks need no explanation.
func (m *Machine) observed() bool { return m.live != nil || m.observer.Event != nil }

// nextDeadline returns when the next lease, minimum hold or session expires, or [lease.Never].
func (m *Machine) nextDeadline() lease.Instant {
	return min(m.lockDeadlines.next(), m.sessionDeadlines.next())
}

// advance moves the clock forward to now. It stops at every deadline on the way, so that a lock
// passes to the next waiter at the instant its lease expired (T1, T3).
func (m *Machine) advance(now lease.Instant) {
	if now <= m.now {
		return // O11
	}
	for m.lockDeadlines.due(now) || m.sessionDeadlines.due(now) {
		m.now = m.nextDeadline()
		var sessions []*clientRecord
		for m.sessionDeadlines.due(m.now) {
			sessions = append(sessions, m.clients.at(m.sessionDeadlines.pop()))
		}
		slices.SortFunc(sessions, func(a, b *clientRecord) int { return cmp.Compare(a.id.Age, b.id.Age) })
		m.dueLocks = m.dueLocks[:0]
		for m.lockDeadlines.due(m.now) {
			m.dueLocks = append(m.dueLocks, m.locks.at(m.lockDeadlines.pop()))
		}
		m.sortLocks(m.dueLocks)
		m.end(sessions, lease.CauseSessionExpired, m.dueLocks)
	}
	m.now = now
}

// end ends the given sessions and expires the leases and minimum holds that are due on the given
// locks, all at one instant. First requests leave their queues, then leases end, and then the
// queues advance. This order ensures that a lock never passes to a session that is ending (N3).
func (m *Machine) end(sessions []*clientRecord, cause lease.Cause, due []*lockRecord) {
	changed := make([]*lockRecord, 0, 8) // the locks whose queues may advance
	ask := func(l *lockRecord, cmd lockactor.Command) {
		if m.askLock(l, cmd); l.NumWaiters() > 0 {
			changed = append(changed, l)
		}
	}
	for _, c := range sessions {
		if name := c.Waiting(); name != "" {
			ask(m.locks.get(name), lockactor.Command{Op: lockactor.End, Client: c.id, Ref: c.Ref(name), Cause: cause})
		}
	}
	for _, l := range due {
		ask(l, lockactor.Command{Op: lockactor.Expire})
	}
	for _, c := range sessions {
		for _, held := range c.Leases() {
			ask(m.locks.get(held.Lock), lockactor.Command{Op: lockactor.End, Client: c.id, Ref: held.Ref, Cause: cause})
		}
		m.removeSession(c, cause)
	}
	m.sortLocks(changed)
	for _, l := range slices.Compact(changed) {
		m.askLock(l, lockactor.Command{Op: lockactor.Advance})
	}
}

// sortLocks sorts locks by name, unless the order of their events cannot be observed.
func (m *Machine) sortLocks(locks []*lockRecord) {
	if m.observed() {
		slices.SortFunc(locks, func(a, b *lockRecord) int { return strings.Compare(a.Name(), b.Name()) })
	}
}

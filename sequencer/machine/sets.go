package machine

import (
	"cmp"
	"slices"
	"strings"

	"github.com/google/btree"

	"github.com/leasekeeper/lkactor/clientactor"
	"github.com/leasekeeper/lkactor/lockactor"
	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/lockactor/record"
)

// This file implements sets (N15).
//
// A set waits in one queue at a time and holds nothing, so it blocks only the requests behind it in
// that queue. A lock's actor does not grant a set, but reports that it has its turn. The machine
// then asks the set's other locks, and grants it or moves it within the same command:
//
//	arrive ─▶ all free? ── yes ─▶ granted
//	             │ no                ▲
//	             ▼                   │ the others are free
//	   wait at a busy lock ─▶ turn ──┤
//	             ▲                   │ another is busy
//	             └────── move ◀──────┘
//
// A set keeps its arrival number when it moves, so it goes ahead of the requests that came later.
// Even so, its locks might never be free at the same instant. After a fixed number of moves, it
// therefore starts to keep its locks: it takes them in order, and holds them while it waits for the
// next. See [clientactor.Phase].
//
// A turn is not taken when the lock reports it, but put on an agenda, which giveTurns works through
// before the command ends, oldest set first. The end of a session can free several locks at once,
// and their names would otherwise decide which of two sets gets a lock that both need. A turn can
// grant or move a set, which advances a queue and may add further turns.
//
// Waiting in all queues concurrently would need no moves. But a job that waits for one slow lock
// would then block its other locks, and the jobs behind it would block theirs. Always taking the
// locks in order has the same flaw, which is why it is only the last resort.
//
// A set takes its semaphores last, by the limits that it names, and a stored size does not change
// that order (N16).

// setAgenda is what remains to be done for sets in the current command. It is empty between
// commands. The machine cannot act on an event immediately, because it is still passing on the
// other events of that lock.
//
// Any change to a lock can add to the agenda. Apply ends each request with giveTurns, so the code
// for a request needs its own call only if a later step must see the outcome:
//
//   - Call releaseAbandoned before a deadlock search, and before reporting whether a lease is still
//     held. It takes no turn, so it is also safe during one.
//   - Call giveTurns, which includes releaseAbandoned, before a younger request could take a lock,
//     and before building a response that a turn could change, such as an acquire's status. Never
//     call it during a turn, or a younger set could overtake the current one.
//
// Expiries and Recover are not requests, so they must call giveTurns themselves.
type setAgenda struct {
	turns     *btree.BTreeG[turn] // oldest first; a turn may have passed by the time it is taken
	abandoned []abandonedSet
}

// A turn is a set that was first in a lock's queue and compatible.
type turn struct {
	number uint64
	lock   *lockRecord
}

// An abandonedSet holds leases, but will never be granted the rest.
type abandonedSet struct {
	session *clientRecord
	cause   lease.Cause // with which its request is withdrawn, if that is still queued
}

func newSetAgenda() setAgenda {
	older := func(a, b turn) bool {
		return cmp.Or(cmp.Compare(a.number, b.number), strings.Compare(a.lock.name, b.lock.name)) < 0
	}
	return setAgenda{turns: btree.NewG(btreeDegree, older)}
}

// giveTurns gives all sets their turns, oldest first, including those that get one as a result.
func (m *Machine) giveTurns() {
	if m.live == nil {
		return
	}
	for {
		m.releaseAbandoned()
		t, ok := m.live.sets.turns.DeleteMin()
		if !ok {
			return
		}
		if t.lock.Turn != nil && t.lock.TurnNumber == t.number {
			m.advanceSet(m.clients.at(t.lock.Turn.Index))
		}
	}
}

// advanceSet grants, queues or rejects the set of c, which is new or has its turn.
func (m *Machine) advanceSet(c *clientRecord) {
	set := &c.Session.Last
	if set.Phase() == clientactor.Keeping {
		m.takeInOrder(c)
		return
	}
	if done := m.findDone(set); done != nil {
		m.moveTo(c, done) // the lock answers DONE
		return
	}

	noWait := slices.ContainsFunc(set.Claims, func(claim lease.Claim) bool { return claim.NoWait })
	// A set that is about to keep its locks takes them whether or not the others are free. With NoWait
	// it must get all or none, so it has to look first.
	var busy *lease.Claim
	if noWait || set.Phase() == clientactor.Moving {
		busy = m.findBusy(set, c.Waiting)
	}
	switch {
	case busy == nil:
		m.takeInOrder(c)
	case noWait:
		m.refuse(c, m.locks.get(busy.Lock))
	default:
		m.moveTo(c, busy)
	}
}

// findDone returns the first claim whose work has already succeeded for its Once value, or nil
// (N14).
func (m *Machine) findDone(set *clientactor.LastAcquire) *lease.Claim {
	for i := range set.Claims {
		claim := &set.Claims[i]
		if claim.Once != "" && record.HasValue(m.storedValue(claim.Lock, record.OnceKey), claim.Once) {
			return claim
		}
	}
	return nil
}

// findBusy returns the next claim whose lock is not free for the set, or nil. It starts after the
// lock named current, or at the first lock if current is empty.
//
// The search wraps around. If it began at the first lock each time, a set could use up its moves on
// two contended locks without ever seeing one that is held for hours, and then keep both for as
// long.
func (m *Machine) findBusy(set *clientactor.LastAcquire, current string) *lease.Claim {
	start := 1 + slices.IndexFunc(set.Claims, func(claim lease.Claim) bool { return claim.Lock == current })
	for i := range set.Claims {
		claim := &set.Claims[(start+i)%len(set.Claims)]
		if claim.Lock != current && !m.isFree(claim, set.Number) {
			return claim
		}
	}
	return nil
}

// takeInOrder gives the set of c its missing locks, until it has them all or one is not granted.
func (m *Machine) takeInOrder(c *clientRecord) {
	number := c.Session.Last.Number
	missing := c.Session.Last.Missing()
	for i := range missing {
		claim := &missing[i]
		before := len(c.Session.Last.Tokens)
		switch {
		case c.Waiting == claim.Lock:
			m.grantTurn(m.locks.get(claim.Lock))
		case c.Waiting == "" || m.isFree(claim, number):
			m.requestClaim(c, claim)
		default:
			m.moveTo(c, claim)
		}
		wasGranted := len(c.Session.Last.Tokens) > before
		if !wasGranted {
			return // the set has been rejected, or continues at its next turn
		}
	}

	for _, claim := range c.Session.Last.Claims {
		if claim.TTL != 0 || claim.MinHold != 0 {
			m.startLease(c, claim)
		}
	}
}

// moveTo takes the set of c out of its queue, if it is in one, and sends it to a claim's lock.
func (m *Machine) moveTo(c *clientRecord, claim *lease.Claim) {
	m.withdraw(c, lease.CauseMoved)
	m.requestClaim(c, claim)
}

// requestClaim sends one claim of the set of c to its lock, which grants, queues or rejects it.
func (m *Machine) requestClaim(c *clientRecord, claim *lease.Claim) {
	set := &c.Session.Last
	cmd := lockactor.Acquire{
		Client:   c.info,
		Options:  claim.Options,
		Number:   set.Number,
		SetSize:  uint16(len(set.Claims)),
		SetSince: set.Since,
	}
	// These count only once the set is granted, so that waiting does not use them up.
	cmd.Options.TTL = 0
	cmd.Options.MinHold = 0
	if claim.Latest != 0 {
		cmd.Number = m.nextNumber() // equal versions run in the order in which they reach the lock
	}

	l := m.ensureLock(claim.Lock)
	if !m.acquireLock(l, cmd).OK {
		m.refuse(c, l)
		return
	}
	if c.Waiting != l.name {
		return
	}

	// A low limit in the middle of a semaphore's queue holds up those behind it (N11). That can
	// close a deadlock among other sessions, none of which has done anything to cause it, so the
	// set goes to the end of the queue instead. A request with a version is either last or replaces
	// another exclusive one, and so holds up no others.
	if claim.Latest == 0 && m.placeCausesDeadlock(c) {
		m.releaseLock(l.name, lockactor.Release{Client: c.info, Cause: lease.CauseMoved, DeferAdvance: true})
		cmd.Number = m.nextNumber()
		m.acquireLock(l, cmd) // the queue is as long as before, so MaxQueue admits it again
	}
	m.breakCycles(c)
}

// releaseAbandoned withdraws the abandoned sets and releases their leases, which their jobs never
// used. It reports whether a waiter joined a lock's existing holders as a result.
func (m *Machine) releaseAbandoned() (joined bool) {
	if m.live == nil {
		return false
	}
	agenda := &m.live.sets
	for i := 0; i < len(agenda.abandoned); i++ {
		c := agenda.abandoned[i].session
		switch {
		case c.Session == nil: // it has ended, and its leases with it
		case c.Waiting != "":
			// The withdrawal puts the set on the agenda again, for its leases.
			result := m.releaseLock(c.Waiting, lockactor.Release{Client: c.info, Cause: agenda.abandoned[i].cause})
			joined = result.Joined || joined
		default:
			joined = m.releaseGranted(c) || joined
		}
	}
	agenda.abandoned = nil
	return joined
}

// releaseGranted releases the leases of the last acquire of c as canceled. It also does that for
// those that have ended, because they may have left a minimum hold (N10). It reports whether a
// waiter joined a lock's existing holders as a result.
func (m *Machine) releaseGranted(c *clientRecord) (joined bool) {
	last := &c.Session.Last
	for i, token := range last.Tokens {
		cmd := lockactor.Release{Client: c.info, Token: token, Cause: lease.CauseCanceled, SkipMinHold: true}
		joined = m.releaseLock(last.Claims[i].Lock, cmd).Joined || joined
	}
	return joined
}

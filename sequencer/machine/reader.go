package machine

import (
	"iter"

	"github.com/google/btree"

	"github.com/leasekeeper/lkactor/clientactor"
	"github.com/leasekeeper/lkactor/deadlock"
	"github.com/leasekeeper/lkactor/lockactor"
	"github.com/leasekeeper/lkactor/lockactor/lease"
)

// A Reader gives read-only access to the state of a live machine. It is all that package query
// knows of the machine. The caller must not modify a [lease.ClientInfo] or a session's state, or
// use a result after the next command. A session that is passed to a method must be open.
type Reader struct{ m *Machine }

// Reader returns a Reader for a live machine.
func (m *Machine) Reader() Reader { return Reader{m} }

// Totals describes the whole state.
type Totals struct {
	Now            lease.Instant
	Revision       uint64 // of the newest event (A4)
	Sessions       int
	HeldLocks      int // those that have a holder or a minimum hold
	PausedPools    int
	ContendedLocks int
	Waiters        int
}

// Totals returns the totals, in constant time.
func (r Reader) Totals() Totals {
	return Totals{
		Now:            r.m.now,
		Revision:       r.m.live.revision,
		Sessions:       r.m.clients.len(),
		HeldLocks:      r.m.live.locks.held,
		PausedPools:    r.m.live.locks.paused,
		ContendedLocks: r.m.live.locks.contended.Len(),
		Waiters:        r.m.waiters,
	}
}

// A LockInfo is what the machine knows about a lock without asking its actor.
type LockInfo struct {
	Name string
	lockactor.Summary
}

// Lock returns the summary of a lock. A lock without a record is idle at the token floor (E4).
func (r Reader) Lock(name string) LockInfo { return LockInfo{name, r.m.peekLock(name).Summary} }

// Stored returns the size of a lock's stored values, and the user whose quota they count against.
// Both are zero if the lock stores nothing.
func (r Reader) Stored(lock string) (bytes int, user string) {
	l := r.m.peekLock(lock)
	if l.storedBytes == 0 {
		return 0, ""
	}
	return l.storedBytes, l.storedBy
}

// Describe returns the holders and waiters of a lock. It sends a message if the lock is in use.
func (r Reader) Describe(lock string, query lockactor.Describe) *lockactor.Description {
	return r.m.describeLock(r.m.peekLock(lock), query)
}

// Circular returns the holders that wait for their own semaphore's queue without being deadlocked;
// see [deadlock.Circular]. It covers the named locks and all that are reachable from them. It also
// returns the number of edges that it has examined.
func (r Reader) Circular(locks []string) (circular deadlock.Circular, edges int) {
	before := r.m.graph.Visits
	circular = r.m.findCircular(locks)
	return circular, int(r.m.graph.Visits - before)
}

// Value returns a stored value, or "" if there is none. It sends a message if the lock is in use
// and has values.
func (r Reader) Value(lock, key string) string { return r.m.storedValue(lock, key) }

// Locks iterates in order over the names of the locks that are in use or have a [lease.Size],
// beginning at start.
func (r Reader) Locks(start string) iter.Seq[string] { return ascend(r.m.live.locks.listed, start) }

// ContendedLocks is like [Reader.Locks] for the locks that have waiters.
func (r Reader) ContendedLocks(start string) iter.Seq[string] {
	return ascend(r.m.live.locks.contended, start)
}

// SizedLocks is like [Reader.Locks] for the locks that have a size.
func (r Reader) SizedLocks(start string) iter.Seq[string] { return ascend(r.m.live.locks.sized, start) }

// StoredLocks is like [Reader.Locks] for the locks that have stored values, even if they are idle.
func (r Reader) StoredLocks(start string) iter.Seq[string] {
	return ascend(r.m.live.locks.stored, start)
}

func ascend[T any](tree *btree.BTreeG[T], start T) iter.Seq[T] {
	return func(yield func(T) bool) { tree.AscendGreaterOrEqual(start, yield) }
}

// A SessionInfo is what the machine knows about a session without asking its actor.
type SessionInfo struct {
	Client *lease.ClientInfo
	clientactor.Summary
}

// Session returns the session with the given ID, and reports whether it is open.
func (r Reader) Session(id string) (SessionInfo, bool) {
	c := r.m.clients.get(id)
	if c == nil {
		return SessionInfo{}, false
	}
	return SessionInfo{c.info, c.Summary}, true
}

// SessionOf returns the session of a holder or waiter.
func (r Reader) SessionOf(client *lease.ClientInfo) SessionInfo {
	return SessionInfo{client, r.m.clients.at(client.Index).Summary}
}

// SessionDeadline returns when a session expires.
func (r Reader) SessionDeadline(client *lease.ClientInfo) lease.Instant {
	return r.m.clients.at(client.Index).Session.Deadline
}

// Leases returns the leases of a session in lock-name order.
func (r Reader) Leases(client *lease.ClientInfo) []lease.Entry {
	return r.m.leases(r.m.clients.at(client.Index))
}

// Sessions iterates over the sessions by name and age, beginning at start. If byUser is set, it
// orders them by user first.
func (r Reader) Sessions(start *lease.ClientInfo, byUser bool) iter.Seq[*lease.ClientInfo] {
	sessions := r.m.live.sessions.byName
	if byUser {
		sessions = r.m.live.sessions.byUser
	}
	return ascend(sessions, start)
}

// OldestWaits returns the locks of the n longest waits, longest first, and the time at which the
// first began or [lease.Never].
func (r Reader) OldestWaits(n int) (locks []string, since lease.Instant) {
	for _, index := range r.m.live.waitStarts.earliest(n) {
		locks = append(locks, r.m.clients.at(index).Waiting)
	}
	return locks, r.m.OldestWait()
}

// IsFree reports whether a request with the given arrival number could be granted a claim now
// (N15). It sends a message if the lock is in use.
func (r Reader) IsFree(claim *lease.Claim, number uint64) bool { return r.m.isFree(claim, number) }

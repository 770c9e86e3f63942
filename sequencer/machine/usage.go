package machine

import (
	"github.com/leasekeeper/lkactor/clientactor"
	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/lockactor/record"
)

// This file has what the leader needs to check a request against a quota, and to estimate its cost,
// before it logs the request. None of it affects a result.

// valueOverhead is the number of bytes charged for each stored value, in addition to its strings.
const valueOverhead = 256

// Usage is the part of the state that counts against one user's quota.
type Usage struct {
	Sessions    int
	Leases      int // including minimum holds and queued requests; see quotaLeases
	StoredBytes int
}

// Plus returns the sum of u and d.
func (u Usage) Plus(d Usage) Usage {
	return Usage{
		Sessions:    u.Sessions + d.Sessions,
		Leases:      u.Leases + d.Leases,
		StoredBytes: u.StoredBytes + d.StoredBytes,
	}
}

// Usage returns the usage of the named user in a live machine.
func (m *Machine) Usage(user string) Usage { return m.live.usage[user] }

// A SessionSummary describes an open session.
type SessionSummary struct {
	User       string
	TTL        lease.Duration
	Deadline   lease.Instant
	LastSeq    uint64 // of its last acquire (N5)
	LastLock   string // the lock that the status of that acquire is about
	LastClaims int    // the number of locks in that acquire
	Leases     int
	Awaited    int // the leases that its queued request lacks, or 0 if it has none
	Remembered int // what a set adds beyond those two; see quotaLeases
}

// Session returns the summary of a session in a live machine, and reports whether the session is
// open. It sends no message.
func (m *Machine) Session(id string) (SessionSummary, bool) {
	c := m.clients.get(id)
	if c == nil {
		return SessionSummary{}, false
	}
	return SessionSummary{
		User:       c.info.User,
		TTL:        c.Session.TTL,
		Deadline:   c.Session.Deadline,
		LastSeq:    c.Session.Last.Seq,
		LastLock:   c.Session.Last.Lock,
		LastClaims: len(c.Session.Last.Claims),
		Leases:     c.Leases,
		Awaited:    c.Awaited(),
		Remembered: quotaLeases(&c.Summary) - c.Leases - c.Awaited(),
	}, true
}

// A LockSummary describes a lock.
type LockSummary struct {
	InUse       bool
	Holders     int
	Waiters     int
	StoredBy    string // the user whose quota all the values count against
	StoredBytes int
}

// Lock returns the summary of a lock, which is zero if the lock has no record. It sends no message.
func (m *Machine) Lock(name string) LockSummary {
	l := m.locks.get(name)
	if l == nil {
		return LockSummary{}
	}
	return LockSummary{
		InUse:       l.InUse(),
		Holders:     l.Holders,
		Waiters:     l.Waiters,
		StoredBy:    l.storedBy,
		StoredBytes: l.storedBytes,
	}
}

// StoreGrowth returns the number of bytes by which a write would increase the StoredBytes of its
// lock. It is negative if the write replaces a longer value.
func (m *Machine) StoreGrowth(lock, key, value string) int {
	if old := m.storedValue(lock, key); old != "" {
		return len(value) - len(old)
	}
	return storedSize(lock, 1, len(key)+len(value))
}

// NewRecordBytes returns the size of the records that a lock would have to create for the version
// of a job's work (latest) and the value for which it has succeeded (once). Either may be zero. It
// also returns the user who would be charged if requester caused that (N14).
func (m *Machine) NewRecordBytes(lock, requester string, latest int64, once string) (bytes int, payer string) {
	if once != "" && m.storedValue(lock, record.OnceKey) == "" {
		bytes += storedSize(lock, 1, len(record.OnceKey)+len(once))
	}
	if latest != 0 && m.storedValue(lock, record.LatestKey) == "" {
		bytes += storedSize(lock, 1, len(record.LatestKey)+len(record.FormatVersion(latest)))
	}
	return bytes, m.peekLock(lock).recordPayer(requester)
}

// recordPayer returns the user to charge for a version or a once value that requester makes the
// lock record. Unlike a write, that does not move the lock's other values to the requester's quota
// (N14).
func (l *lockRecord) recordPayer(requester string) string {
	if l.storedBytes > 0 {
		return l.storedBy
	}
	return requester
}

// storedSize returns what a number of values, whose keys and contents have the given total length,
// count against a quota.
func storedSize(lock string, values, bytes int) int { return bytes + values*(len(lock)+valueOverhead) }

// charge adds delta to a user's usage.
func (s *liveState) charge(user string, delta Usage) {
	if delta == (Usage{}) {
		return
	}
	if u := s.usage[user].Plus(delta); u != (Usage{}) {
		s.usage[user] = u
	} else {
		delete(s.usage, user)
	}
}

// quotaLeases returns what a session adds to Usage.Leases. A waiting set counts as all of its
// locks, because no quota is checked when it is granted. It goes on counting for as long as the
// session remembers it, so that refused sets cannot fill the memory (N15).
func quotaLeases(s *clientactor.Summary) int {
	n := s.Leases + s.Awaited()
	if s.Session != nil && len(s.Session.Last.Claims) > 1 {
		return max(n, len(s.Session.Last.Claims))
	}
	return n
}

// chargeMinHold updates Usage.Leases if e starts or ends a minimum hold.
func (s *liveState) chargeMinHold(e *lease.Event) {
	switch e.Type {
	case lease.EventMinHoldStarted:
		s.charge(e.Client.User, Usage{Leases: 1})
	case lease.EventMinHoldEnded:
		s.charge(e.Client.User, Usage{Leases: -1})
	}
}

// chargeStore charges all the current values of l to user.
func (s *liveState) chargeStore(l *lockRecord, user string) {
	s.charge(l.storedBy, Usage{StoredBytes: -l.storedBytes})
	l.storedBy = user
	l.storedBytes = storedSize(l.name, l.Values, l.ValueBytes)
	s.charge(l.storedBy, Usage{StoredBytes: l.storedBytes})
}

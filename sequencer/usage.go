package sequencer

import "github.com/leasekeeper/lkactor/lockactor/lease"

// valueOverhead is the number of bytes charged for each stored value, in addition to its strings.
const valueOverhead = 256

// usage is the part of the state that counts against one user's quota. It never affects a result.
type usage struct {
	sessions    int
	leases      int // including queued requests and minimum holds
	storedBytes int
}

func (u usage) plus(d usage) usage {
	return usage{u.sessions + d.sessions, u.leases + d.leases, u.storedBytes + d.storedBytes}
}

// charge adds delta to a user's usage.
func (s *liveState) charge(user string, delta usage) {
	if u := s.usage[user].plus(delta); u != (usage{}) {
		s.usage[user] = u
	} else {
		delete(s.usage, user)
	}
}

// chargeEvent updates the count of leases.
func (s *liveState) chargeEvent(e *lease.Event) {
	switch e.Type {
	case lease.EventQueued, lease.EventGranted, lease.EventMinHoldStarted:
		if !e.FromQueue {
			s.charge(e.Client.User, usage{leases: 1})
		}
	case lease.EventWithdrawn, lease.EventLeaseEnded, lease.EventMinHoldEnded:
		s.charge(e.Client.User, usage{leases: -1})
	}
}

// chargeStore records that the values of l have grown by delta bytes, and charges all of them to
// user.
func (s *liveState) chargeStore(l *lockRecord, user string, delta int) {
	s.charge(l.storedBy, usage{storedBytes: -l.storedBytes})
	l.storedBy, l.storedBytes = user, l.storedBytes+delta
	s.charge(l.storedBy, usage{storedBytes: l.storedBytes})
}

// storeGrowth returns the bytes that storing a value would add. An empty value deletes the key.
func (m *Machine) storeGrowth(lock, key, value string) int {
	old, _ := m.storedValue(lock, key)
	return storedSize(lock, key, value) - storedSize(lock, key, old)
}

func storedSize(lock, key, value string) int {
	if value == "" {
		return 0
	}
	return len(lock) + len(key) + len(value) + valueOverhead
}

// sessionSize estimates the bytes that a reference to an ended session keeps in memory.
func sessionSize(c *lease.Client) int {
	const entryOverhead = 48
	size := len(c.Name)
	for key, value := range c.Metadata {
		size += len(key) + len(value) + entryOverhead
	}
	return size
}

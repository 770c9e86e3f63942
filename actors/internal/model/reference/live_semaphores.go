package reference

import (
	"slices"

	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// This file models which cycles through a semaphore are deadlocks. See live_deadlock.go.

// need returns the number of holders that keep a queued request waiting (N11, N16).
func (m *Live) need(waiter *claim) uint32 {
	requests := onLock(m.queue, waiter.lock)[:m.position(waiter)]
	isExclusive := func(c *claim) bool { return c.mode != pb.Mode_MODE_SHARED }
	if slices.ContainsFunc(requests, isExclusive) || slices.ContainsFunc(onLock(m.leases, waiter.lock), isExclusive) {
		return 1
	}
	need := uint32(unbounded)
	for _, c := range requests {
		if !m.isPaused(c) {
			need = min(need, m.limitInForce(c))
		}
	}
	return need
}

// needs returns the need of each of the given queued requests.
func (m *Live) needs(waiters []*claim) map[*claim]uint32 {
	needs := map[*claim]uint32{}
	for _, w := range waiters {
		needs[w] = m.need(w)
	}
	return needs
}

// holdersAmong returns the leases on lock whose sessions have one of the given queued requests.
func (m *Live) holdersAmong(waiters []*claim, lock string) []*claim {
	return filter(onLock(m.leases, lock), func(h *claim) bool { return slices.Contains(waiters, h.session.queued) })
}

// stuck returns the requests of the sessions that would wait forever without an abort. They are the
// largest group in which each one's lock has enough holders in the group to keep it waiting (N11).
func (m *Live) stuck() []*claim {
	set := m.queue
	for {
		kept := filter(set, func(c *claim) bool { return uint32(len(m.holdersAmong(set, c.lock))) >= m.need(c) })
		if len(kept) == len(set) {
			return set
		}
		set = kept
	}
}

// circular returns the leases on lock whose holders are circular: they wait, through other
// sessions, for this lock's queue, although that queue can move without them (N11).
//
// Among the locks that have paths to and from lock, it lets every queue move whose first waiter
// does not need the holders that still wait, and repeats that until lock's own queue can move. The
// holders that still wait then are circular.
func (m *Live) circular(lock string) []*claim {
	next := map[string][]string{}
	for _, h := range m.leases {
		if h.session.waiting() {
			next[h.lock] = append(next[h.lock], h.session.queued.lock)
		}
	}
	ahead := reachable(next, lock)
	if !ahead[lock] {
		return nil
	}
	waiting := filter(m.queue, func(c *claim) bool { return ahead[c.lock] && reachable(next, c.lock)[lock] })
	canMove := func(lock string) bool {
		head := onLock(m.queue, lock)[0]
		return uint32(len(m.holdersAmong(waiting, lock))) < m.need(head)
	}
	for !canMove(lock) {
		waiting = filter(waiting, func(c *claim) bool { return !canMove(c.lock) })
	}
	return m.holdersAmong(waiting, lock)
}

// listedHolders returns up to limit holders of lock. It leaves out circular ones first, last to
// first.
func (m *Live) listedHolders(lock string, limit int) []*claim {
	holders := onLock(m.leases, lock)
	for _, h := range slices.Backward(m.circular(lock)) {
		m.note("N11 circular holder is left out", len(holders) > limit)
		if len(holders) > limit {
			holders = without(holders, h)
		}
	}
	return first(holders, limit)
}

// traceLock is like describeLock, but marks the circular holders and leaves them out first.
func (m *Live) traceLock(name string, limit int) *pb.Lock {
	lock := m.describeLock(name, limit)
	circular := m.circular(name)
	if size := m.size(name); size != nil && len(circular) > 0 {
		m.note("N16 circular holder of a paused pool", *size == 0)
		m.note("N16 circular holder above the limit 1", *size > 1 && m.limits[name] == 1)
	}
	lock.Holders = nil
	for _, c := range m.listedHolders(name, limit) {
		holder := m.describeHolder(c)
		holder.Circular = slices.Contains(circular, c)
		lock.Holders = append(lock.Holders, holder)
	}
	return lock
}

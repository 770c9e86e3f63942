package reference

import (
	"cmp"
	"slices"
	"strings"

	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// This file models how an acquire is granted or queued, in particular a set (N15). A set has its
// turn when the lock for which it is queued could be granted, and then either gets all its locks or
// moves to the queue of one that is busy. A set that keeps takes its locks in order instead, and
// holds them while it waits for the next.

// maxMoves is the number of moves after which a set keeps its locks (N15).
const maxMoves = 16

// claimsOf returns the locks of an acquire as they were sent. It is empty for a retry that omits
// them.
func claimsOf(req *pb.AcquireRequest) []*pb.Claim {
	if req.Lock == "" {
		return req.Locks
	}
	return []*pb.Claim{inlineClaim(req)}
}

// inlineClaim returns the lock and the options that req has outside of its field locks.
func inlineClaim(req *pb.AcquireRequest) *pb.Claim {
	return &pb.Claim{
		Lock:     req.Lock,
		Mode:     req.Mode,
		Ttl:      req.Ttl,
		NoWait:   req.NoWait,
		MaxQueue: req.MaxQueue,
		MinHold:  req.MinHold,
		Limit:    req.Limit,
		Latest:   req.Latest,
		Once:     req.Once,
	}
}

// normalize returns the arguments for each lock of req, in the order of a set (N15).
func normalize(req *pb.AcquireRequest) (list []arguments) {
	for _, c := range claimsOf(req) {
		list = append(list, arguments{
			lock:     c.Lock,
			mode:     cmp.Or(c.Mode, pb.Mode_MODE_EXCLUSIVE),
			ttl:      c.Ttl.AsDuration(),
			minHold:  c.MinHold.AsDuration(),
			noWait:   c.NoWait,
			maxQueue: c.MaxQueue,
			limit:    c.Limit,
			latest:   c.Latest,
			once:     c.Once,
		})
	}
	slices.SortFunc(list, func(a, b arguments) int {
		return cmp.Or(cmp.Compare(a.limit, b.limit), strings.Compare(a.lock, b.lock))
	})
	return list
}

func (r *acquisition) isSet() bool { return len(r.claims) > 1 }

// taken returns the claims that have been granted, even if their leases have ended since.
func (r *acquisition) taken() []*claim {
	return filter(r.claims, func(c *claim) bool { return c.token != 0 })
}

func (m *Live) newNumber() uint64 {
	m.lastNumber++
	return m.lastNumber
}

// busy reports whether the lock of c is not free for it (N15).
func (m *Live) busy(c *claim) bool {
	isOlder := func(w *claim) bool { return w.number < c.number }
	return !m.compatible(c) || slices.ContainsFunc(onLock(m.queue, c.lock), isOlder)
}

// arrive handles a new request, with the checks in their documented order (N5). A request for one
// lock behaves like a set that keeps from the start.
func (m *Live) arrive(r *acquisition) {
	leases := ownedBy(m.leases, r.session)
	if held := find(r.claims, func(c *claim) bool { return len(onLock(leases, c.lock)) > 0 }); held != nil {
		m.note("N15 already holds a later lock", held != r.claims[0])
		m.refuse(held, pb.AcquireStatus_ACQUIRE_STATUS_ALREADY_HELD)
		return
	}
	noWait := slices.ContainsFunc(r.claims, func(c *claim) bool { return c.noWait })
	busy := find(r.claims, m.busy)
	if done := find(r.claims, m.isDone); done != nil {
		m.note("N14 done precedes replaced", m.isOutdated(done))
		m.note("N14 done precedes locked", noWait && busy != nil)
		m.note("N15 done on arrival", r.isSet())
		m.refuse(done, pb.AcquireStatus_ACQUIRE_STATUS_DONE)
		return
	}
	if noWait && busy != nil {
		m.note("N15 no_wait of another lock", !busy.noWait)
		m.refuse(busy, pb.AcquireStatus_ACQUIRE_STATUS_LOCKED)
		return
	}

	needsOrder := slices.ContainsFunc(r.claims, func(c *claim) bool { return c.maxQueue > 0 || c.latest > 0 })
	r.keeps = !r.isSet() || len(leases) > 0 || noWait || needsOrder
	if r.keeps || busy == nil {
		m.takeInOrder(r)
		return
	}
	m.wait(busy)
}

// takeTurns lets the sets take their turns, until no set is compatible at the head of a queue.
func (m *Live) takeTurns() {
	for {
		ready := m.readySets()
		if len(ready) == 0 {
			return
		}
		m.note("N15 several sets have their turn", len(ready) > 1)
		m.takeTurn(ready[0]) // the queue is in the order of numbers
	}
}

// readySets returns the queued claims of the sets whose turn is due.
func (m *Live) readySets() []*claim {
	return filter(m.queue, func(c *claim) bool {
		return c.request.isSet() && m.position(c) == 1 && m.compatible(c)
	})
}

// takeTurn handles the turn of the set that is queued with c.
func (m *Live) takeTurn(c *claim) {
	r := c.request
	if done := find(r.claims, m.isDone); done != nil && len(r.taken()) == 0 {
		m.note("N15 done at a turn", true)
		m.refuse(done, pb.AcquireStatus_ACQUIRE_STATUS_DONE)
		return
	}
	at := slices.Index(r.claims, c)
	next := find(slices.Concat(r.claims[at+1:], r.claims[:at]), m.busy)
	if r.keeps || next == nil {
		m.takeInOrder(r)
		return
	}
	if r.moves >= maxMoves {
		m.note("N15 keeps after 16 moves", true)
		r.keeps = true
		m.takeInOrder(r)
		return
	}
	m.note("N15 search wraps around", slices.Index(r.claims, next) < at)
	m.wait(next)
}

// takeInOrder grants r the locks that it lacks, until it has all, has to wait or is refused.
func (m *Live) takeInOrder(r *acquisition) {
	for _, c := range r.claims[len(r.taken()):] {
		if c == r.session.queued {
			m.dequeue(c)
			m.grant(c)
			m.advanceQueue(c.lock)
			continue
		}
		if !m.reach(c) {
			return
		}
		m.note("N15 takes a lock ahead of its queue", len(onLock(m.queue, c.lock)) > 0)
		m.note("N15 takes a lock while queued", r.session.waiting())
		m.grant(c)
	}
}

// reach reports whether c can be granted now. Otherwise it queues or refuses the request.
func (m *Live) reach(c *claim) bool {
	if c.latest > 0 {
		c.number = m.newNumber()
	}
	queued := uint32(len(onLock(m.queue, c.lock)))
	holdsSome := len(c.request.taken()) > 0
	switch {
	case m.isDone(c):
		m.note("N15 done while keeping", holdsSome)
		m.refuse(c, pb.AcquireStatus_ACQUIRE_STATUS_DONE)
	case m.isOutdated(c):
		m.note("N13 below the recorded version", c.latest < m.recordedVersion(c.lock))
		m.note("N13 below only a queued version", c.latest >= m.recordedVersion(c.lock))
		m.note("N15 outdated while keeping", holdsSome)
		m.refuse(c, pb.AcquireStatus_ACQUIRE_STATUS_REPLACED)
	case !m.busy(c):
		return true
	case c.maxQueue > 0 && queued >= c.maxQueue:
		m.note("N5 max_queue exceeded", true)
		m.note("N15 max_queue while keeping", holdsSome)
		m.refuse(c, pb.AcquireStatus_ACQUIRE_STATUS_LOCKED)
	default:
		m.note("N5 max_queue reached", queued+1 == c.maxQueue)
		m.wait(c)
	}
	return false
}

// wait queues c, which is a move if its set is queued elsewhere, and then resolves deadlocks.
func (m *Live) wait(c *claim) {
	r := c.request
	atIdlePause := r.isSet() && m.isPaused(c) && !m.inUse(c.lock)
	m.note("N16 set arrives at an idle paused pool", atIdlePause && !r.session.waiting())
	m.note("N16 set moves to an idle paused pool", atIdlePause && r.session.waiting())
	m.note("N16 set keeps at an idle paused pool", atIdlePause && len(r.taken()) > 0)
	if r.session.waiting() {
		r.moves++
		m.leaveQueue(r.session)
	}
	r.status = pb.AcquireStatus_ACQUIRE_STATUS_QUEUED
	r.lock = c.lock
	c.since = r.since
	m.rememberLimit(c)

	replaces := m.replace(c)
	if !replaces {
		m.takePlace(c)
	}
	m.resolveDeadlocks(r.session)
	m.note("N13 replacement is a deadlock victim", replaces && r.deadlock != nil)
}

// takePlace queues c by its number, or at the end if its place would leave a session in a deadlock.
func (m *Live) takePlace(c *claim) {
	behind := filter(onLock(m.queue, c.lock), func(w *claim) bool { return w.number > c.number })
	needs := m.needs(behind)
	m.enqueue(c)
	if !slices.ContainsFunc(behind, func(w *claim) bool { return m.need(w) < needs[w] }) {
		return
	}
	if len(m.stuck()) == 0 {
		m.note("N15 place lowers a need harmlessly", true)
		return
	}
	m.note("N15 moves to the end", !c.request.keeps)
	m.note("N15 moves to the end while keeping", c.request.keeps)
	m.dequeue(c)
	c.request.moves++
	c.number = m.newNumber()
	m.enqueue(c)
}

// enqueue inserts c in the order of numbers.
func (m *Live) enqueue(c *claim) {
	older := filter(m.queue, func(w *claim) bool { return w.number <= c.number })
	m.queue = slices.Insert(m.queue, len(older), c)
	c.session.queued = c
}

// dequeue removes c from its queue. The caller must advance the queue.
func (m *Live) dequeue(c *claim) {
	m.queue = without(m.queue, c)
	c.session.queued = nil
	c.number = c.request.number // a new number applies to one wait
}

// leaveQueue removes the session from its queue, if it is in one, and advances that queue.
func (m *Live) leaveQueue(s *session) {
	if c := s.queued; c != nil {
		m.dequeue(c)
		m.advanceQueue(c.lock)
	}
}

// refuse ends a request with a status that is about the lock of c.
func (m *Live) refuse(c *claim, status pb.AcquireStatus) {
	c.request.lock = c.lock
	m.fail(c.request, status)
}

// fail ends a request that has not been granted, and releases the leases that it has taken.
func (m *Live) fail(r *acquisition, status pb.AcquireStatus) {
	r.status = status
	m.leaveQueue(r.session)
	for _, c := range r.claims {
		if slices.Contains(m.leases, c) {
			m.note("N15 releases after "+status.String(), true)
			m.endLease(c)
			m.advanceQueue(c.lock)
		}
	}
}

// cancelIfKept cancels the request of c if it is still waiting. The lease c has just been revoked
// or has ended.
func (m *Live) cancelIfKept(c *claim) {
	if c.request.status != pb.AcquireStatus_ACQUIRE_STATUS_QUEUED {
		return
	}
	m.note("N15 kept lease is revoked", c.revoked)
	m.note("N15 kept lease is released", !c.revoked)
	m.fail(c.request, pb.AcquireStatus_ACQUIRE_STATUS_CANCELED)
}

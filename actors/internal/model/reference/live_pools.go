package reference

import (
	"math"
	"slices"
	"time"

	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// unbounded is the limit of a request that no number of holders keeps waiting (N11).
const unbounded = math.MaxUint32

// A storedSize is the result of the last Resize of a lock (N16).
type storedSize struct {
	slots uint32
	user  string
	since time.Duration
}

// size returns the lock's stored size, or nil.
func (m *Live) size(lock string) *uint32 {
	if s, ok := m.sizes[lock]; ok {
		return &s.slots
	}
	return nil
}

// limitInForce returns the number of holders at which c has to wait (N11, N16).
func (m *Live) limitInForce(c *claim) uint32 {
	if c.limit == 0 {
		return unbounded
	}
	if size := m.size(c.lock); size != nil {
		return *size
	}
	return c.limit
}

// isPaused reports whether c waits for an admin, whatever holds its lock (N16).
func (m *Live) isPaused(c *claim) bool { return m.limitInForce(c) == 0 }

// rememberLimit records the limit that the lock's jobs ask for: that of the last grant or, before
// any, of the first queued request (N16).
func (m *Live) rememberLimit(c *claim) {
	if c.limit > 0 && (c.token != 0 || m.limits[c.lock] == 0) {
		m.limits[c.lock] = c.limit
	}
}

// resize stores or removes a size, and aborts the victims of any deadlock that this causes (N16).
func (m *Live) resize(user string, req *pb.ResizeRequest) *pb.Response {
	lock := req.Lock
	previous := m.size(lock)
	if req.RequirePool && previous == nil && m.limits[lock] == 0 {
		return reject(pb.Reason_REASON_NOT_A_POOL)
	}
	m.note("N16 idle lock is known as a pool", req.RequirePool && previous == nil && !m.inUse(lock))

	event := &pb.Event{Type: pb.EventType_EVENT_TYPE_SIZE_REMOVED, Lock: lock, User: user}
	m.records[lock] = m.record(lock) // even a removal creates the record
	delete(m.sizes, lock)
	if req.Size != nil {
		event.Type = pb.EventType_EVENT_TYPE_SIZE_SET
		event.Size = req.Size
		m.sizes[lock] = storedSize{slots: *req.Size, user: user, since: m.now}
	}
	m.Resized = event

	grants := len(m.Granted)
	m.advanceQueue(lock)
	m.note("N16 resize grants", len(m.Granted) > grants)
	m.note("N16 unset grants", len(m.Granted) > grants && req.Size == nil)

	victims := m.resolveResize(event)
	m.note("N16 one victim", victims == 1)
	m.note("N16 several victims", victims > 1)
	m.note("N16 more than 4 victims", victims > maxCycles)
	m.note("N16 resume aborts", victims > 0 && previous != nil && *previous == 0)
	m.note("N16 unset aborts", victims > 0 && req.Size == nil)
	m.note("N16 turn after victims", victims > 0 && len(m.readySets()) > 0)

	m.activity = "a turn after a resize"
	m.takeTurns()
	return &pb.Response{Result: &pb.Response_Resize{Resize: &pb.ResizeResponse{
		PreviousSize: previous,
		Limit:        m.limits[lock],
		HolderCount:  uint32(len(onLock(m.leases, lock))),
		WaiterCount:  uint32(len(onLock(m.queue, lock))),
		VictimCount:  uint32(victims),
	}}}
}

// resolveResize aborts victims until no cycle of deadlocked sessions passes through the resized
// lock, and returns their number (N16).
func (m *Live) resolveResize(resize *pb.Event) int {
	for n := 0; ; n++ {
		edges := m.waitFor(m.stuck())
		members := throughLock(edges, resize.Lock)
		if len(members) == 0 {
			return n
		}
		m.note("N16 turn is due before a victim is chosen", len(m.readySets()) > 0)

		victim := m.youngest(members)
		lock := victim.queued.lock
		behind := onLock(m.queue, lock)[m.position(victim.queued):]
		needs := m.needs(behind)
		m.note("N16 victim waits for the pool", lock == resize.Lock)
		m.note("N16 victim waits for another lock", lock != resize.Lock)
		m.note("N16 victim is a set that keeps", len(victim.last.taken()) > 0)
		m.abortVictim(victim, &Deadlock{ClosedBy: resize, edges: edges, hasCycle: n < maxCycles})

		for _, c := range behind {
			m.note("N16 abort raises a need", c.session.queued == c && m.need(c) > needs[c])
			m.note("N16 abort lets a waiter join", slices.Contains(m.leases, c))
		}
	}
}

// throughLock returns the IDs of the sessions on the cycles that pass through lock. Such a cycle
// has an edge from one of the lock's waiters, and may visit a session more than once.
func throughLock(edges []edge, lock string) map[string]bool {
	members := map[string]bool{}
	for _, e := range edges {
		if e.waiter.lock != lock || members[e.waiter.session.info.Id] {
			continue
		}
		for id := range onCycle(edges, e.waiter.session.info.Id) {
			members[id] = true
		}
	}
	return members
}

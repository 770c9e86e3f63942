package reference

import (
	"slices"

	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// This file models the locks of a running service: grants, the ends of leases, the fenced store and
// the token counters. The counter of a lock without a record starts at the token floor.

// record holds a lock's last issued token (Q2) and highest accepted token (F1).
type record struct{ counter, accepted int64 }

// record returns the lock's record, which defaults to the token floor (E4).
func (m *Live) record(lock string) record {
	if r, ok := m.records[lock]; ok {
		return r
	}
	return record{m.floor, m.floor}
}

// compatible reports whether c could hold its lock now (L1, N10, N11, N16).
func (m *Live) compatible(c *claim) bool {
	if len(onLock(m.minHolds, c.lock)) > 0 {
		m.note("N10 minimum hold blocks", true)
		return false
	}
	holders := onLock(m.leases, c.lock)
	for _, h := range holders {
		if h.mode != pb.Mode_MODE_SHARED || c.mode != pb.Mode_MODE_SHARED {
			return false
		}
	}
	full := uint32(len(holders)) >= m.limitInForce(c)
	m.note("N16 size blocks below the limit", full && uint32(len(holders)) < c.limit)
	m.note("N11 limit blocks", full)
	return !full
}

// advanceQueues advances the queue of every lock, in name order (N3).
func (m *Live) advanceQueues() {
	for _, c := range inNameOrder(m.queue) {
		m.advanceQueue(c.lock)
	}
}

// advanceQueue applies Q3 to one lock. It grants from the head of the queue, but stops at a set,
// which takeTurns handles (N15).
func (m *Live) advanceQueue(lock string) {
	for _, c := range onLock(m.queue, lock) {
		if c.request.isSet() || !m.compatible(c) {
			return
		}
		m.dequeue(c)
		m.grant(c)
	}
}

// grant turns c into a lease that starts now (Q2, N11, N13).
func (m *Live) grant(c *claim) {
	r := m.record(c.lock)
	r.counter++
	m.records[c.lock] = r
	m.recordVersion(c)
	c.token = r.counter
	m.rememberLimit(c)
	c.since = m.now
	c.deadline = never

	holders := onLock(m.leases, c.lock)
	m.note("L1 more than 20 holders", len(holders) > 20)
	if c.limit > 0 {
		var slot uint32
		occupiesSlot := func(h *claim) bool { return h.slot != nil && *h.slot == slot }
		for slices.ContainsFunc(holders, occupiesSlot) {
			slot++
		}
		c.slot = &slot
		m.note("N16 slot above the limit", slot >= c.limit)
		m.note("N11 slot fills a gap",
			slices.ContainsFunc(holders, func(h *claim) bool { return h.slot != nil && *h.slot > slot }))
	}
	m.leases = append(m.leases, c)
	m.Granted = append(m.Granted, c.lock)
	if len(c.request.taken()) == len(c.request.claims) {
		m.complete(c.request)
	}
}

// complete marks a request that has all its locks as granted, and starts its TTLs and minimum holds
// (N4, N10, N15).
func (m *Live) complete(r *acquisition) {
	r.status = pb.AcquireStatus_ACQUIRE_STATUS_GRANTED
	for _, c := range r.claims {
		m.note("N15 ttl starts after the lease", c.ttl > 0 && c.since < m.now)
		m.note("N15 min_hold starts after the lease", c.minHold > 0 && c.since < m.now)
		if c.ttl > 0 {
			c.deadline = m.now + c.ttl
		}
		c.minHoldEnd = m.now + c.minHold
	}
}

// endLease ends c and starts its minimum hold, if any (N10). The caller must advance the queue.
func (m *Live) endLease(c *claim) {
	m.leases = without(m.leases, c)
	if c.request.status == pb.AcquireStatus_ACQUIRE_STATUS_GRANTED {
		c.request.status = pb.AcquireStatus_ACQUIRE_STATUS_ENDED
		c.request.lock = c.lock
	}
	early := m.now < c.minHoldEnd
	m.note("N10 revoked lease leaves no hold", early && c.revoked)
	if early && !c.revoked {
		m.minHolds = append(m.minHolds, c)
	}
}

// fence records token as accepted and returns nil, or returns the rejection (F1, N12).
func (m *Live) fence(lock string, token int64) *pb.Response {
	r := m.record(lock)
	if token > r.counter {
		m.note("N12 token was never issued", true)
		return invalid("token")
	}
	if token < r.accepted {
		_, exists := m.records[lock]
		m.note("E4 floor rejects a write", !exists)
		return reject(pb.Reason_REASON_STALE_TOKEN)
	}
	m.records[lock] = record{r.counter, token}
	return nil
}

func (m *Live) write(user string, req *pb.WriteRequest) *pb.Response {
	if rejection := m.fence(req.Lock, req.Token); rejection != nil {
		return rejection
	}
	m.values[lockKey{req.Lock, req.Key}] = req.Value
	m.payers[req.Lock] = user
	return &pb.Response{Result: &pb.Response_Write{Write: &pb.WriteResponse{}}}
}

func (m *Live) delete(req *pb.DeleteRequest) *pb.Response {
	if rejection := m.fence(req.Lock, req.Token); rejection != nil {
		return rejection
	}
	delete(m.values, lockKey{req.Lock, req.Key})
	return &pb.Response{Result: &pb.Response_Delete{Delete: &pb.DeleteResponse{}}}
}

func (m *Live) read(req *pb.ReadRequest) *pb.Response {
	resp := &pb.ReadResponse{}
	if value, ok := m.values[lockKey{req.Lock, req.Key}]; ok {
		m.note("N12 read finds a value", true)
		resp.Value = &value
	}
	return &pb.Response{Result: &pb.Response_Read{Read: resp}}
}

// storedBytes returns how much the values of a lock count against a quota.
func (m *Live) storedBytes(lock string) (bytes int) {
	const overhead = 256
	for k, value := range m.values {
		if k.lock == lock {
			bytes += len(lock) + len(k.key) + len(value) + overhead
		}
	}
	return bytes
}

// inUse reports whether lock has a holder, waiter or minimum hold.
func (m *Live) inUse(lock string) bool {
	return len(onLock(m.leases, lock)) > 0 || len(onLock(m.queue, lock)) > 0 || len(onLock(m.minHolds, lock)) > 0
}

// dropLocks deletes the record of each listed lock that is idle and has no size (E4, N16).
func (m *Live) dropLocks(locks []string) {
	hasValues := map[string]bool{}
	for key := range m.values {
		hasValues[key.lock] = true
	}
	for _, lock := range locks {
		m.note("E4 value prevents a drop", !m.inUse(lock) && hasValues[lock])
		m.note("E4 minimum hold prevents a drop", len(onLock(m.minHolds, lock)) > 0)
		m.note("N16 size prevents a drop", !m.inUse(lock) && m.size(lock) != nil)
		if !m.inUse(lock) && !hasValues[lock] && m.size(lock) == nil {
			m.note("N16 drop forgets the limit", m.limits[lock] > 0)
			m.note("E4 drop raises the floor", m.record(lock).counter > m.floor)
			m.floor = max(m.floor, m.record(lock).counter)
			delete(m.records, lock)
			delete(m.limits, lock)
		}
	}
}

// raiseFloor raises the token floor and every record to at least n (E4).
func (m *Live) raiseFloor(n int64) {
	m.floor = max(m.floor, n)
	for lock, r := range m.records {
		m.note("E4 floor raises a record", n > r.counter)
		m.records[lock] = record{max(r.counter, n), max(r.accepted, n)}
	}
}

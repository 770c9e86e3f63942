package reference

import (
	"slices"
	"strconv"
	"strings"

	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// This file models the two ways in which a lock skips a request. A request with a higher version
// (latest) replaces it, or the work for its value (once) has been marked as done. The lock keeps
// its last version and its done values in two stored values, called records.

// The keys of a lock's records (N13, N14).
const (
	LatestKey = "lkactor.latest"
	OnceKey   = "lkactor.once"
)

// maxDoneValues is the number of values that a lock keeps (N14).
const maxDoneValues = 1000

// recordedVersion returns the lock's recorded version, or 0 (N13).
func (m *Live) recordedVersion(lock string) int64 {
	text := m.values[lockKey{lock, LatestKey}]
	version, err := strconv.ParseInt(text, 10, 64)
	if err != nil || strings.Trim(text, "0123456789") != "" {
		m.note("N13 record is not a version", text != "")
		return 0
	}
	return version
}

// highestVersion returns the highest version that the lock has queued or recorded, or 0 (N13).
func (m *Live) highestVersion(lock string) int64 {
	highest := m.recordedVersion(lock)
	for _, c := range onLock(m.queue, lock) {
		highest = max(highest, c.latest)
	}
	return highest
}

// recordVersion records the version of a request that is being granted, if it has one (N13).
func (m *Live) recordVersion(c *claim) {
	if c.latest == 0 {
		return
	}
	m.note("N13 grant lowers a rewritten record", c.latest < m.recordedVersion(c.lock))
	m.storeRecord(c.session.info.User, lockKey{c.lock, LatestKey}, strconv.FormatInt(c.latest, 10))
}

// storeRecord stores a record, and charges the user if the lock stores nothing yet (N14).
func (m *Live) storeRecord(user string, key lockKey, value string) {
	if m.storedBytes(key.lock) == 0 {
		m.payers[key.lock] = user
	}
	m.values[key] = value
}

// isOutdated reports whether the lock of c has queued or recorded a higher version (N13).
func (m *Live) isOutdated(c *claim) bool { return c.latest > 0 && c.latest < m.highestVersion(c.lock) }

// replace puts c in the place of the queued requests with lower versions, and reports whether there
// were any (N13).
func (m *Live) replace(c *claim) bool {
	waiters := onLock(m.queue, c.lock)
	lower := filter(waiters, func(w *claim) bool { return w.latest > 0 && w.latest < c.latest })
	if len(lower) == 0 {
		m.note("N15 version waits behind a later arrival",
			c.latest > 0 && find(waiters, func(w *claim) bool { return w.number > c.request.number }) != nil)
		return false
	}

	behind := waiters[m.position(lower[0]):]
	m.note("N13 replaces several", len(lower) > 1)
	m.note("N13 replaces during a minimum hold", len(onLock(m.minHolds, c.lock)) > 0)
	m.note("N13 replaces ahead of a semaphore waiter", find(behind, func(w *claim) bool { return w.limit > 0 }) != nil)
	m.note("N13 inherits a wait", lower[0].since < c.since)

	c.since = min(c.since, lower[0].since)
	c.number = lower[0].number
	m.enqueue(c)
	m.skip(c.lock, lower, pb.AcquireStatus_ACQUIRE_STATUS_REPLACED)
	return true
}

// skip withdraws some of a lock's waiters in one change. The sets among them then release their
// leases (N15).
func (m *Live) skip(lock string, waiters []*claim, status pb.AcquireStatus) {
	for _, c := range waiters {
		m.dequeue(c)
	}
	m.advanceQueue(lock)
	for _, c := range waiters {
		m.fail(c.request, status)
	}
}

// isDone reports whether the lock of c has recorded its value (N14).
func (m *Live) isDone(c *claim) bool {
	return c.once != "" && slices.Contains(m.doneValues(c.lock), c.once)
}

// doneValues returns the lock's recorded values, oldest first (N14).
func (m *Live) doneValues(lock string) []string {
	lines := strings.Split(m.values[lockKey{lock, OnceKey}], "\n")
	lines = lines[max(0, len(lines)-maxDoneValues):]
	return filter(lines, func(line string) bool { return line != "" })
}

// markDone records a value, and withdraws the requests for it (N14).
func (m *Live) markDone(user string, req *pb.MarkDoneRequest) *pb.Response {
	values := m.doneValues(req.Lock)
	recorded := slices.Contains(values, req.Once)
	if req.Token > m.record(req.Lock).counter {
		m.note("N14 repeated with a token that was never issued", recorded)
		return invalid("token")
	}
	m.note("N14 repeated with a stale token", recorded && req.Token < m.record(req.Lock).accepted)
	if !recorded {
		if rejection := m.fence(req.Lock, req.Token); rejection != nil {
			m.note("N14 stale token", true)
			return rejection
		}
		values = append(values, req.Once)
		m.note("N14 oldest value is dropped", len(values) > maxDoneValues)
		values = values[max(0, len(values)-maxDoneValues):]
		m.storeRecord(user, lockKey{req.Lock, OnceKey}, strings.Join(values, "\n"))
	}

	done := filter(onLock(m.queue, req.Lock), func(c *claim) bool { return c.once == req.Once })
	m.note("N14 withdraws several", len(done) > 1)
	m.note("N14 withdraws for a rewritten record", recorded && len(done) > 0)
	grants := len(m.Granted)
	m.skip(req.Lock, done, pb.AcquireStatus_ACQUIRE_STATUS_DONE)
	m.note("N14 withdrawal lets a reader in", slices.Contains(m.Granted[grants:], req.Lock))
	return &pb.Response{Result: &pb.Response_MarkDone{MarkDone: &pb.MarkDoneResponse{}}}
}

package admission

import (
	"time"

	"github.com/leasekeeper/lkactor/lockactor/lease"
)

// Most of a fleet's requests are keepalives. Each log entry costs a disk sync on every member, so a
// keepalive that is not urgent waits for other requests to share its entry (N2).
const (
	// KeepAliveHold is how long the leader may hold a keepalive back. A follower may hold it as
	// long before forwarding it, which adds up to the 200 ms that N2 allows.
	KeepAliveHold = 100 * time.Millisecond
	// MinRemainingForHold is the time that a session must have left for its keepalive to be held.
	// Both holds together are then at most 1/32 of its TTL (N2), and it can still outlast a leader
	// change. A session with a short TTL, or one that is late after an outage, is never delayed.
	MinRemainingForHold = 32 * 2 * KeepAliveHold

	// maxHeldCost limits the held keepalives, so that they always fit in one log entry together
	// with the request that ends their wait. See cost.go for the unit.
	maxHeldCost = maxLaneCost / 2
)

// tryToHold holds back a keepalive that has joined its lane, if it can wait. It returns the instant
// by which the call must be proposed.
func (q *Queue) tryToHold(call *Call) lease.Instant {
	now := q.config.Now()
	req := call.Request.GetKeepAlive()
	session, ok := q.machine.Session(req.SessionId)
	ownSession := ok && session.User == call.User.Name
	isUrgent := req.Urgent || session.Deadline.Sub(now) < lease.Duration(MinRemainingForHold)
	if !ownSession || isUrgent {
		return lease.MinInstant
	}

	if len(q.backlog) == 0 {
		q.heldCost = 0
	}
	q.heldCost += 1 + session.Leases/leasesPerUnit
	// Held calls count as in flight, and must not make the user's other calls exceed that limit.
	fillsLane := call.lane.inFlight > call.account.quota.InFlight/2
	if q.heldCost > maxHeldCost || fillsLane {
		return lease.MinInstant
	}
	return now.Add(lease.Duration(KeepAliveHold))
}

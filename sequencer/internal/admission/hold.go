package admission

import (
	"time"

	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/pb"
	"github.com/leasekeeper/lkactor/sequencer/request"
)

// Each log entry costs a disk sync on every member, so two kinds of call wait for other requests to
// share their entry:
//
//   - A keepalive that is not urgent (N2). Most of a fleet's requests are keepalives.
//   - An acquire that will only wait in a queue. Only one entry is in flight at a time, so an entry
//     of its own would delay the release for which that queue is waiting.
const (
	// KeepAliveHold is how long the leader may hold a keepalive back. A follower may hold it as
	// long before forwarding it, which adds up to 200 ms.
	KeepAliveHold = 100 * time.Millisecond
	// waiterHold is how long the leader may hold an acquire back. It is enough for the release by a
	// job with little work, and one with more work hardly notices another entry.
	waiterHold = 2 * time.Millisecond
	// MinRemainingForHold is the time that a session must have left for its call to be held. Both
	// holds of a keepalive are then at most 1/32 of its TTL, and it can still outlast a
	// leader change. A session with a short TTL, or one that is late after an outage, is never
	// delayed.
	MinRemainingForHold = 32 * 2 * KeepAliveHold

	// maxHeldCost limits the held calls, so that they always fit in one log entry together
	// with the request that ends their wait. See cost.go for the unit.
	maxHeldCost = maxLaneCost / 2
)

// tryToHold holds back a call that has joined its lane, if it can wait. It returns the instant by
// which the call must be proposed.
func (q *Queue) tryToHold(call *Call) lease.Instant {
	hold := q.maxHold(call)
	if hold == 0 {
		return lease.MinInstant
	}
	now := q.config.Now()
	session, ok := q.machine.Session(request.SessionID(call.Request))
	ownSession := ok && session.User == call.User.Name
	if !ownSession || session.Deadline.Sub(now) < lease.Duration(MinRemainingForHold) {
		return lease.MinInstant
	}

	if len(q.backlog) == 0 {
		q.heldCost = 0
	}
	q.heldCost += q.cost(call, make(map[string]bool))
	// Held calls count as in flight, and must not make the user's other calls exceed that limit.
	fillsLane := call.lane.inFlight > call.account.quota.InFlight/2
	if q.heldCost > maxHeldCost || fillsLane {
		return lease.MinInstant
	}
	return now.Add(lease.Duration(hold))
}

// maxHold returns how long a call of this kind may be held, or 0.
func (q *Queue) maxHold(call *Call) time.Duration {
	if req := call.Request.GetKeepAlive(); req != nil && !req.Urgent {
		return KeepAliveHold
	}
	if req := call.Request.GetAcquire(); req != nil && q.willOnlyWait(req) {
		return waiterHold
	}
	return 0
}

// willOnlyWait reports whether a new acquire is going to be parked behind other waiters. Its
// session must have no lease, because it could otherwise close a deadlock.
func (q *Queue) willOnlyWait(req *pb.AcquireRequest) bool {
	mayPark := req.PollTimeout == nil || req.PollTimeout.AsDuration() > 0
	if !mayPark {
		return false
	}
	hasQueue := false
	for claim := range request.Claims(req) {
		mayBeDecided := claim.GetNoWait() || claim.GetMaxQueue() > 0 || claim.GetLatest() > 0 || claim.GetOnce() != ""
		if mayBeDecided {
			return false
		}
		hasQueue = hasQueue || q.machine.Lock(claim.GetLock()).Waiters > 0
	}
	if !hasQueue || q.IsRetry(req) {
		return false
	}
	session, _ := q.machine.Session(req.SessionId)
	return session.Leases == 0
}

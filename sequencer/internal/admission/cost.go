package admission

import (
	"time"

	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/internal/wire"
	"github.com/leasekeeper/lkactor/sequencer/pb"
	"github.com/leasekeeper/lkactor/sequencer/request"
)

// Costs limit each lane's share of a proposal, so that one user's expensive calls cannot hold up
// the others. One unit is roughly the work of an uncontended acquire. Every member must apply a
// command once it is logged, so its cost is estimated beforehand from the state.
const (
	// A proposal, or a lane's share of it, is full once its cost reaches the maximum.
	maxProposalCost = 4096
	maxLaneCost     = 512

	bytesPerUnit     = 128  // so a proposal has about 512 KiB at most
	leasesPerUnit    = 2    // in a keepalive response
	edgesPerUnit     = 256  // in a deadlock search
	listBytesPerUnit = 1024 // in a list of recorded values

	// Deciding whether a cycle is a deadlock and explaining it is far slower than searching for
	// one, but rare. The estimate includes that cost only if one of the user's acquires has closed
	// a cycle within the last cycleMemory, even a cycle that was no deadlock. Such a user also pays
	// cycleCost for each search, because the events of even the smallest deadlock name each session
	// several times, and every member records them.
	cycleCost         = 16
	cycleEdgesPerUnit = 8
	cycleMemory       = lease.Duration(time.Minute)
)

// fillShare returns the number of calls at the front of l that fill its share of a proposal, and
// their cost. The last call may exceed the share, so even the most expensive call is eventually
// proposed.
func (q *Queue) fillShare(l *lane, share int, acquired map[string]bool) (n, cost int) {
	for n < len(l.queue) && cost < share {
		cost += q.cost(l.queue[n], acquired)
		n++
	}
	return n, cost
}

// cost estimates the cost of a call. acquired is as for stateCost.
func (q *Queue) cost(call *Call, acquired map[string]bool) int {
	return 1 + call.size/bytesPerUnit + q.stateCost(call, acquired)
}

// stateCost estimates the part of a command's cost that depends on the state. The state does not
// reflect the proposal's earlier acquires yet, so stateCost records the locks that they request in
// acquired.
func (q *Queue) stateCost(call *Call, acquired map[string]bool) int {
	req := call.Request
	switch {
	case req.GetAcquire() != nil:
		return q.acquireCost(req.GetAcquire(), call.account, acquired)
	case req.GetCancelAcquire() != nil:
		// A cancel releases every lock of the last acquire, which may itself still be in flight.
		// The unit that every call costs covers the first lock.
		session, _ := q.machine.Session(req.GetCancelAcquire().SessionId)
		return max(session.LastClaims+q.pendingClaims[req.GetCancelAcquire().SessionId]-1, 0)
	case req.GetMarkDone() != nil:
		return q.valuesCost(req.GetMarkDone().Lock)
	case req.GetResize() != nil:
		// It may grant or abort all waiters, and searches the graph for a deadlock.
		return q.machine.Lock(req.GetResize().Lock).Waiters + 2*q.machine.Stats().GraphHolders/cycleEdgesPerUnit
	case request.Is(req, request.ListsLeases):
		return q.numLeases(request.SessionID(req)) / leasesPerUnit
	case request.Is(req, request.ChangesLeases):
		return q.numLeases(request.SessionID(req))
	}
	return 0
}

func (q *Queue) acquireCost(req *pb.AcquireRequest, user *account, acquired map[string]bool) int {
	session, ok := q.machine.Session(req.SessionId)
	if !ok {
		return 0
	}
	if q.IsRetry(req) {
		// The response lists either the holders of one lock or the leases of the acquire.
		return min(q.machine.Lock(session.LastLock).Holders, wire.MaxSummaryItems) + session.LastClaims/leasesPerUnit
	}

	// A set pays for all its locks now, although another user's release may be what grants them. It
	// also pays for withdrawing the session's previous request.
	claims := request.NumClaims(req)
	cost := max(claims-1, 0) + session.LastClaims/leasesPerUnit
	holders := 0
	mayWait := false
	for claim := range request.Claims(req) {
		lock := q.machine.Lock(claim.GetLock())
		holders = max(holders, lock.Holders)
		mayWait = mayWait || !claim.GetNoWait() && (lock.InUse || acquired[claim.GetLock()])
		acquired[claim.GetLock()] = true
		if claim.GetOnce() != "" {
			cost += q.valuesCost(claim.GetLock())
		}
	}
	cost += min(holders, wire.MaxSummaryItems) // the response may list them

	// A deadlock search runs only if a session that holds a lock has to wait. It examines each edge
	// to a holder up to twice, and no edge to a waiter (N8).
	hasOtherAcquire := q.pendingClaims[req.SessionId] > claims // the count includes req
	mayHold := session.Leases > 0 || session.Awaited > 0 || hasOtherAcquire || claims > 1
	if !mayHold || !mayWait {
		return cost
	}
	edges := 2 * q.machine.Stats().GraphHolders
	if q.machine.Now() < user.cycleProneUntil {
		return cost + cycleCost + edges/cycleEdgesPerUnit
	}
	return cost + edges/edgesPerUnit
}

// valuesCost estimates the cost of searching and copying the list of values for which a lock has
// recorded a success, as for "run --once" (N14).
func (q *Queue) valuesCost(lock string) int {
	return min(q.machine.Lock(lock).StoredBytes, request.MaxValueBytes) / listBytesPerUnit
}

// numLeases returns the number of leases that a session may have once its queued and pending
// acquires are granted, or 0 if there is no such session.
func (q *Queue) numLeases(sessionID string) int {
	session, ok := q.machine.Session(sessionID)
	if !ok {
		return 0
	}
	return session.Leases + session.Awaited + q.pendingClaims[sessionID]
}

// ChargeCycle records that a call has closed a cycle, so that its user pays more for the next
// acquires.
func (q *Queue) ChargeCycle(call *Call) {
	call.account.cycleProneUntil = q.machine.Now().Add(cycleMemory)
}

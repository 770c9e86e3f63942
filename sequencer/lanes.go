package sequencer

import (
	"cmp"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/access"
	"github.com/leasekeeper/lkactor/sequencer/internal/wire"
	"github.com/leasekeeper/lkactor/sequencer/pb"
	"github.com/leasekeeper/lkactor/sequencer/request"
)

// Calls wait for a proposal in lanes, three per user. Every lane with calls gets an equal share of
// the next proposal, so a call never waits for the backlog of another lane:
//
//	etl  reserved  k                 ─┐
//	     regular   W W W W W W W W … ─┼─▶ proposal: W W k a     (in order of arrival)
//	web  regular   a                 ─┘
//
// Shares are measured in units of cost. One unit is roughly the work of an uncontended acquire.
// Every member must apply a command once it is logged, so its cost is estimated beforehand from the
// state. A query can be postponed at any time, so it needs no estimate and is charged afterwards
// for what it returned.
const (
	// A proposal, or a lane's share of it, is full once its cost reaches the maximum.
	maxProposalCost = 4096
	maxLaneCost     = 512

	bytesPerUnit  = 128 // so a proposal has about 512 KiB at most
	leasesPerUnit = 2   // in a keepalive response
	edgesPerUnit  = 256 // in a deadlock search

	// Deciding whether a cycle is a deadlock and explaining it is far slower than searching for
	// one, but rare. The estimate includes that cost only if one of the user's acquires has closed
	// a cycle within the last cycleMemory.
	cycleEdgesPerUnit = 8
	cycleMemory       = lease.Duration(time.Minute)

	// maxReadBytes limits the responses to one user's queries between two proposals.
	maxReadBytes = wire.MaxPageBytes
	// inFlightBytes limits the total size of a lane's calls, to Quota.InFlight times this many
	// bytes.
	inFlightBytes = 4 << 10
)

// A lane is a queue of one user's calls.
type lane struct {
	queue    []*Call
	inFlight int // the number of calls that are queued or proposed
	bytes    int // their total size
}

// enqueue adds a call to its lane, or rejects it if the lane is full.
func (a *sequencerActor) enqueue(call *Call) {
	user := call.userState
	l := a.laneFor(call)
	limit := user.quota.InFlight
	if l.inFlight >= limit {
		a.reject(call, access.OverloadError("in_flight", limit))
		return
	}
	if l.bytes/inFlightBytes >= limit {
		a.reject(call, access.OverloadError("in_flight_bytes", limit*inFlightBytes))
		return
	}

	a.arrivals++
	call.lane = l
	call.size = proto.Size(call.Request)
	call.arrival = a.arrivals
	l.inFlight++
	l.bytes += call.size

	r := call.Request.GetAcquire()
	isNewAcquire := r != nil && l == &user.regular // a retry is in the reserved lane
	if isNewAcquire {
		if session, ok := a.machine.Session(r.SessionId); ok && session.User == user.name {
			call.pending = true
			a.pendingAcquires[r.SessionId]++
		}
	}

	due := a.tryToHold(call, l)
	a.insert(l, len(l.queue), due, call)
}

// laneFor returns the lane in which a call waits. The calls that renew or end something have a lane
// of their own, so that a backlog of the user's other calls cannot make a session expire.
func (a *sequencerActor) laneFor(call *Call) *lane {
	req := call.Request
	switch {
	case request.Is(req, request.Reserved), a.isRetry(req.GetAcquire()), request.IsProbe(req):
		return &call.userState.reserved
	case request.Is(req, request.Query):
		return &call.userState.reads
	}
	return &call.userState.regular
}

// insert puts calls at index i of their lane. They must be proposed by the instant due.
func (a *sequencerActor) insert(l *lane, i int, due lease.Instant, calls ...*Call) {
	if len(a.backlog) == 0 || due < a.backlogDue {
		a.backlogDue = due
	}
	if len(l.queue) == 0 {
		a.backlog = append(a.backlog, l)
	}
	l.queue = slices.Insert(l.queue, i, calls...)
}

// leaveLane stops counting a call as in flight.
func (a *sequencerActor) leaveLane(call *Call) {
	if l := call.lane; l != nil {
		call.lane = nil
		l.inFlight--
		l.bytes -= call.size
	}
	if call.pending {
		call.pending = false
		id := call.Request.GetAcquire().SessionId
		a.pendingAcquires[id]--
		if a.pendingAcquires[id] == 0 {
			delete(a.pendingAcquires, id)
		}
	}
}

// isRetry reports whether req, which may be nil, repeats an acquire that has been applied.
func (a *sequencerActor) isRetry(req *pb.AcquireRequest) bool {
	if req == nil {
		return false
	}
	session, ok := a.machine.Session(req.SessionId)
	return ok && req.Seq <= session.LastSeq
}

// dequeue removes the calls for the next proposal from their lanes. If the proposal fills up, the
// lanes that were not served come first in the next proposal.
func (a *sequencerActor) dequeue() (calls []*Call) {
	lanes := len(a.backlog)
	acquired := make(map[string]bool)
	served := 0
	totalCost := 0
	for served < lanes && totalCost < maxProposalCost {
		l := a.backlog[served]
		served++
		share := min(maxLaneCost, 1+maxProposalCost/lanes)
		n, cost := a.fillShare(l, share, acquired)
		totalCost += cost
		calls = append(calls, l.queue[:n]...)
		l.queue = slices.Delete(l.queue, 0, n)
		if len(l.queue) > 0 {
			a.backlog = append(a.backlog, l)
		}
	}
	a.backlog = slices.Delete(a.backlog, 0, served)

	slices.SortFunc(calls, func(a, b *Call) int { return cmp.Compare(a.arrival, b.arrival) })
	return calls
}

// fillShare returns the number of calls at the front of l that fill its share of a proposal, and
// their cost. The last call may exceed the share, so even the most expensive call gets its turn.
func (a *sequencerActor) fillShare(l *lane, share int, acquired map[string]bool) (n, cost int) {
	for n < len(l.queue) && cost < share {
		call := l.queue[n]
		cost += 1 + call.size/bytesPerUnit + a.stateCost(call, acquired)
		n++
	}
	return n, cost
}

// stateCost estimates the part of a command's cost that depends on the state. The state does not
// reflect the proposal's earlier acquires yet, so stateCost records the locks that they request in
// acquired.
func (a *sequencerActor) stateCost(call *Call, acquired map[string]bool) int {
	req := call.Request
	switch {
	case req.GetAcquire() != nil:
		return a.acquireCost(req.GetAcquire(), call.userState, acquired)
	case request.Is(req, request.ListsLeases):
		return a.numLeases(request.SessionID(req)) / leasesPerUnit
	case request.Is(req, request.ChangesLeases):
		return a.numLeases(request.SessionID(req))
	}
	return 0
}

func (a *sequencerActor) acquireCost(req *pb.AcquireRequest, user *userState, acquired map[string]bool) int {
	lock := a.machine.Lock(req.Lock)
	cost := min(lock.Holders, wire.MaxSummaryItems) // the response may list them

	// A search examines the edge to a holder up to twice, and no edge to a waiter (N8).
	edges := 2 * a.machine.Stats().GraphHolders
	if edges < edgesPerUnit {
		return cost
	}
	session, ok := a.machine.Session(req.SessionId)
	if !ok || a.isRetry(req) {
		return cost
	}

	// A search runs only if a session that holds a lock has to wait. It may visit every edge.
	hasOtherAcquire := a.pendingAcquires[req.SessionId] > 1 // the count includes req
	mayHold := session.Leases > 0 || session.Waiting || hasOtherAcquire
	mayWait := !req.NoWait && (lock.InUse || acquired[req.Lock])
	acquired[req.Lock] = true
	if !mayHold || !mayWait {
		return cost
	}
	if a.machine.Now() < user.cycleProneUntil {
		return cost + edges/cycleEdgesPerUnit
	}
	return cost + edges/edgesPerUnit
}

// numLeases returns the number of leases that a session may have once its pending acquires are
// applied, or 0 if there is no such session.
func (a *sequencerActor) numLeases(sessionID string) int {
	session, ok := a.machine.Session(sessionID)
	if !ok {
		return 0
	}
	return session.Leases + a.pendingAcquires[sessionID]
}

// mayRead reports whether another of user's queries may be answered before the next proposal. It
// resets the user's count of bytes on its first call in each round.
func (a *sequencerActor) mayRead(user *userState) bool {
	if user.readRound != a.round {
		user.readRound = a.round
		user.readBytes = 0
	}
	return user.readBytes < maxReadBytes
}

// chargeRead charges user for the response to a query, and for the cost that the machine or the
// feed has reported.
func (user *userState) chargeRead(resp *pb.Response, cost int) {
	user.readBytes += bytesPerUnit + proto.Size(resp) + cost
}

package sequencer

import (
	"cmp"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/access"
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

	// Explaining a deadlock is far slower than searching for one, but rare. The estimate includes
	// the cost of an explanation only if the user has caused a deadlock within the last
	// deadlockMemory.
	explainedEdgesPerUnit = 8
	deadlockMemory        = lease.Duration(time.Minute)

	// maxReadBytes limits the responses to one user's queries between two proposals.
	maxReadBytes = maxPageBytes
	// examinedEventBytes is charged against maxReadBytes for each event that a filter examines.
	examinedEventBytes = 4
	// inFlightBytes limits the total size of a lane's calls, to Quota.InFlight times this many
	// bytes.
	inFlightBytes = 4 << 10
)

// A lane is a queue of one user's calls.
type lane struct {
	queue []*Call
	// The number and total size of the calls that are queued or proposed.
	inFlight, bytes int
}

// enqueue adds a call to its lane, or rejects it if the lane is full.
func (a *sequencerActor) enqueue(call *Call) {
	t := call.tenant
	l := &t.regular
	if req := call.Request; request.Is(req, request.Reserved) || a.isRetry(req.GetAcquire()) || isPing(req) {
		l = &t.reserved
	} else if request.Is(req, request.Query) {
		l = &t.reads
	}
	switch limit := t.quota.InFlight; {
	case l.inFlight >= limit:
		a.reject(call, access.LimitError("in_flight", limit))
		return
	case l.bytes/inFlightBytes >= limit:
		a.reject(call, access.LimitError("in_flight_bytes", limit*inFlightBytes))
		return
	}
	a.arrivals++
	call.lane, call.size, call.arrival = l, proto.Size(call.Request), a.arrivals
	l.inFlight, l.bytes = l.inFlight+1, l.bytes+call.size
	if r := call.Request.GetAcquire(); r != nil && l == &t.regular {
		if c := a.machine.clients.get(r.SessionId); c != nil && c.id.User == t.name {
			call.acquirer = c
			c.pendingAcquires++
		}
	}
	a.insert(l, len(l.queue), call)
}

// insert puts calls at index i of their lane.
func (a *sequencerActor) insert(l *lane, i int, calls ...*Call) {
	if len(l.queue) == 0 {
		a.backlog = append(a.backlog, l)
	}
	l.queue = slices.Insert(l.queue, i, calls...)
}

// leaveLane stops counting a call as in flight.
func (call *Call) leaveLane() {
	if l := call.lane; l != nil {
		call.lane, l.inFlight, l.bytes = nil, l.inFlight-1, l.bytes-call.size
	}
	if c := call.acquirer; c != nil {
		call.acquirer = nil
		c.pendingAcquires--
	}
}

// isRetry reports whether req, which may be nil, repeats an acquire that has been applied.
func (a *sequencerActor) isRetry(req *pb.AcquireRequest) bool {
	c := a.machine.clients.get(req.GetSessionId())
	return c != nil && req.Seq <= c.Session().Last.Seq
}

// isPing reports whether req asks for nothing but the current revision. Clients use such requests
// to find a working member, and send no keepalives until one succeeds.
func isPing(req *pb.Request) bool {
	r := req.GetListEvents()
	return r != nil && r.AfterRevision == nil && r.PollTimeout == nil
}

// dequeue removes the calls for the next proposal from their lanes. If the proposal fills up, the
// lanes that were not served come first in the next proposal.
func (a *sequencerActor) dequeue() (calls []*Call) {
	lanes := len(a.backlog)
	acquired := make(map[string]bool)
	served := 0
	for total := 0; served < lanes && total < maxProposalCost; served++ {
		l, share := a.backlog[served], min(maxLaneCost, 1+maxProposalCost/lanes)
		n, cost := 0, 0
		for ; n < len(l.queue) && cost < share; n++ {
			cost += 1 + l.queue[n].size/bytesPerUnit + a.stateCost(l.queue[n], acquired)
		}
		total += cost
		calls = append(calls, l.queue[:n]...)
		if l.queue = slices.Delete(l.queue, 0, n); len(l.queue) > 0 {
			a.backlog = append(a.backlog, l)
		}
	}
	a.backlog = slices.Delete(a.backlog, 0, served)
	slices.SortFunc(calls, func(a, b *Call) int { return cmp.Compare(a.arrival, b.arrival) })
	return calls
}

// stateCost estimates the part of a command's cost that depends on the state. The state does not
// reflect the proposal's earlier acquires yet, so stateCost records the locks that they request in
// acquired.
func (a *sequencerActor) stateCost(call *Call, acquired map[string]bool) (cost int) {
	m := a.machine
	switch op := call.Request.Op.(type) {
	case *pb.Request_KeepAlive:
		return a.numLeases(op.KeepAlive.SessionId) / leasesPerUnit
	case *pb.Request_CloseSession:
		return a.numLeases(op.CloseSession.SessionId)
	case *pb.Request_RevokeSession:
		return a.numLeases(op.RevokeSession.SessionId)
	case *pb.Request_Acquire:
		r := op.Acquire
		c, l := m.clients.get(r.SessionId), m.locks.get(r.Lock)
		if l != nil {
			cost = min(l.NumHolders(), maxSummaryItems) // the response may list them
		}
		if c == nil || m.graphEdges < edgesPerUnit || a.isRetry(r) {
			return cost
		}
		// A search runs only if a session that holds a lock has to wait. It may visit every edge.
		mayHold := c.NumLeases() > 0 || c.Waiting() != "" || c.pendingAcquires > 1
		mayWait := !r.NoWait && (l != nil && l.InUse() || acquired[r.Lock])
		switch {
		case !mayHold || !mayWait:
		case m.now < call.tenant.deadlockProneUntil:
			cost += m.graphEdges / explainedEdgesPerUnit
		default:
			cost += m.graphEdges / edgesPerUnit
		}
		acquired[r.Lock] = true
	}
	return cost
}

// mayRead reports whether another of t's queries may be answered before the next proposal.
func (a *sequencerActor) mayRead(t *tenant) bool {
	if t.readRound != a.round {
		t.readRound, t.readBytes = a.round, 0
	}
	return t.readBytes < maxReadBytes
}

// chargeRead charges a call's user for the response to a query, and for the leases and events that
// the query examined without returning them.
func (a *sequencerActor) chargeRead(call *Call, resp *pb.Response) {
	t, req := call.tenant, call.Request
	t.readBytes += bytesPerUnit + proto.Size(resp)
	t.readBytes += a.machine.live.examined * examinedLeaseBytes
	a.machine.live.examined = 0
	for _, s := range resp.GetListSessions().GetSessions() {
		t.readBytes += a.numLeases(s.Info.Id) * examinedLeaseBytes
	}
	id := cmp.Or(req.GetGetSession().GetSessionId(), req.GetGetWaitChain().GetSessionId())
	t.readBytes += a.numLeases(id) * examinedLeaseBytes
	if page := resp.GetListEvents(); page != nil && req.GetListEvents().AfterRevision != nil {
		t.readBytes += int(min(page.Revision-*req.GetListEvents().AfterRevision, retainedEvents)) * examinedEventBytes
	}
}

// numLeases returns the number of leases that a session may have once its pending acquires are
// applied, or 0 if there is no such session.
func (a *sequencerActor) numLeases(sessionID string) int {
	if c := a.machine.clients.get(sessionID); c != nil {
		return c.NumLeases() + c.pendingAcquires
	}
	return 0
}

package admission

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/access"
	"github.com/leasekeeper/lkactor/sequencer/machine"
	"github.com/leasekeeper/lkactor/sequencer/pb"
	"github.com/leasekeeper/lkactor/sequencer/request"
)

// inFlightBytes limits the total size of the calls in a lane to Quota.InFlight times this many
// bytes.
const inFlightBytes = 4 << 10

// Config configures a [Queue].
type Config struct {
	// Quota supplies the limits that a call's user does not set.
	Quota access.Quota
	// HoldCalls lets a call that is not urgent wait for others; see hold.go.
	HoldCalls bool
	// Now reads the leader's clock. It is needed only to hold calls.
	Now func() lease.Instant
	// OnLimit, if not nil, is called when a limit rejects a call.
	OnLimit func(user string, err *pb.Error)
}

// A Queue holds the calls that wait for a proposal. It is not safe for concurrent use.
//
// Calls wait in lanes, four per user. Every lane with calls gets an equal share of the next
// proposal, so a call never waits for the backlog of another lane:
//
//	etl  reserved  k                 ─┐
//	     regular   W W W W W W W W … ─┼─▶ proposal: W W k a     (in order of arrival)
//	web  regular   a                 ─┘
//
// A call passes through [Queue.Add], [Queue.Next] and [Queue.Finish]. From the first to the last it
// is in flight, and counts against its lane's limits.
type Queue struct {
	config  Config
	machine *machine.Machine // only read

	accounts map[string]*account // by user
	backlog  []*lane             // the lanes with queued calls, in the order in which they are served
	arrivals uint64              // the number of calls queued so far
	round    uint64              // see NextRound

	// backlogDue is when the backlog must be proposed. It is in the future only while all of its
	// calls are held. Their total cost is heldCost.
	backlogDue lease.Instant
	heldCost   int

	// pendingClaims counts the locks of the new acquires that are in flight, by session ID.
	pendingClaims map[string]int
}

// An account is the bookkeeping for one user.
type account struct {
	name  string
	quota access.Quota // as of the user's latest call

	// See laneFor for which calls wait where.
	reserved lane
	polls    lane
	regular  lane
	reads    lane

	watches   int    // parked ListEvents calls
	readBytes int    // spent on queries in readRound; see MayRead
	readRound uint64 // a value of Queue.round

	cycleProneUntil lease.Instant // see cycleMemory
}

// A lane is a queue of one user's calls.
type lane struct {
	queue    []*Call
	inFlight int // the number of calls that are queued or proposed
	bytes    int // their total size
}

// NewQueue returns an empty queue. The caller must call [Queue.SetMachine] before it adds a call.
func NewQueue(config Config) *Queue {
	return &Queue{
		config:        config,
		accounts:      make(map[string]*account),
		pendingClaims: make(map[string]int),
	}
}

// SetMachine sets the state against which calls are checked. The queue never changes it.
func (q *Queue) SetMachine(m *machine.Machine) { q.machine = m }

// Add puts a call into its lane, or rejects it if the lane is full. The call must have a user.
func (q *Queue) Add(call *Call) {
	user := q.bindAccount(call)
	l := q.laneFor(call)
	limit := user.quota.InFlight
	if l.inFlight >= limit {
		q.reject(call, access.OverloadError("in_flight", limit))
		return
	}
	if l.bytes/inFlightBytes >= limit {
		q.reject(call, access.OverloadError("in_flight_bytes", limit*inFlightBytes))
		return
	}

	q.arrivals++
	call.lane = l
	call.size = proto.Size(call.Request)
	call.arrival = q.arrivals
	l.inFlight++
	l.bytes += call.size

	r := call.Request.GetAcquire()
	isNewAcquire := r != nil && l == &user.regular // a retry is in the lane of polls
	if isNewAcquire {
		if session, ok := q.machine.Session(r.SessionId); ok && session.User == user.name {
			call.pending = true
			q.pendingClaims[r.SessionId] += request.NumClaims(r)
		}
	}

	due := lease.MinInstant
	if q.config.HoldCalls {
		due = q.tryToHold(call)
	}
	q.insert(l, len(l.queue), due, call)
}

// bindAccount links a call to the account of its user, and updates that account's quota.
func (q *Queue) bindAccount(call *Call) *account {
	user := q.accounts[call.User.Name]
	if user == nil {
		user = &account{name: call.User.Name}
		q.accounts[user.name] = user
	}
	user.quota = access.WithDefaults(call.User.Quota, q.config.Quota)
	call.account = user
	return user
}

// laneFor returns the lane in which a call waits. The calls that renew or end something have a lane
// of their own, so that a backlog of the user's other calls cannot make a session expire.
//
// Polls, which are the retries of an acquire, and the keepalives of sessions without leases, must
// not wait behind new work either. But there may be thousands of them, so they are kept apart from
// the sessions with a lease to lose.
func (q *Queue) laneFor(call *Call) *lane {
	req := call.Request
	switch {
	case q.IsRetry(req.GetAcquire()), q.extendsNoLease(req.GetKeepAlive()):
		return &call.account.polls
	case request.Is(req, request.Reserved), request.IsProbe(req):
		return &call.account.reserved
	case request.Is(req, request.Query):
		return &call.account.reads
	}
	return &call.account.regular
}

// extendsNoLease reports whether req, which may be nil, is for an open session without leases.
func (q *Queue) extendsNoLease(req *pb.KeepAliveRequest) bool {
	if req == nil {
		return false
	}
	session, ok := q.machine.Session(req.SessionId)
	return ok && session.Leases == 0
}

// IsRetry reports whether req, which may be nil, repeats an acquire that has been applied.
func (q *Queue) IsRetry(req *pb.AcquireRequest) bool {
	if req == nil {
		return false
	}
	session, ok := q.machine.Session(req.SessionId)
	return ok && req.Seq <= session.LastSeq
}

// insert puts calls at index i of their lane. They must be proposed by the instant due.
func (q *Queue) insert(l *lane, i int, due lease.Instant, calls ...*Call) {
	if len(q.backlog) == 0 || due < q.backlogDue {
		q.backlogDue = due
	}
	if len(l.queue) == 0 {
		q.backlog = append(q.backlog, l)
	}
	l.queue = slices.Insert(l.queue, i, calls...)
}

// Due returns the instant by which the caller must call [Queue.Next]. That is [lease.MinInstant] if
// a call must not wait, and [lease.Never] if the queue is empty.
func (q *Queue) Due() lease.Instant {
	if len(q.backlog) == 0 {
		return lease.Never
	}
	return q.backlogDue
}

// Next removes the calls for the next proposal from their lanes, and rejects those that could
// exceed a quota. It returns the others in order of arrival. The machine must have applied the
// previous proposal, unless that has failed.
func (q *Queue) Next() []*Call {
	calls := q.dequeue()
	slices.SortFunc(calls, func(a, b *Call) int { return cmp.Compare(a.arrival, b.arrival) })
	return q.enforceQuotas(calls)
}

// dequeue removes each lane's share of a proposal. If the proposal fills up, the lanes that were
// not served come first in the next proposal.
func (q *Queue) dequeue() (calls []*Call) {
	lanes := len(q.backlog)
	acquired := make(map[string]bool)
	served := 0
	totalCost := 0
	for served < lanes && totalCost < maxProposalCost {
		l := q.backlog[served]
		served++
		share := min(maxLaneCost, 1+maxProposalCost/lanes)
		n, cost := q.fillShare(l, share, acquired)
		totalCost += cost
		calls = append(calls, l.queue[:n]...)
		l.queue = slices.Delete(l.queue, 0, n)
		if len(l.queue) > 0 {
			q.backlog = append(q.backlog, l)
		}
	}
	q.backlog = slices.Delete(q.backlog, 0, served)
	return calls
}

// Postpone returns calls from [Queue.Next] to the front of their lanes.
func (q *Queue) Postpone(calls []*Call) {
	byLane := make(map[*lane][]*Call)
	for _, call := range calls {
		byLane[call.lane] = append(byLane[call.lane], call)
	}
	for l, calls := range byLane {
		q.insert(l, 0, lease.MinInstant, calls...)
	}
}

// Finish stops counting a call as in flight, because it is being answered or has been parked. It
// does nothing if the call is not in flight.
func (q *Queue) Finish(call *Call) {
	if l := call.lane; l != nil {
		call.lane = nil
		l.inFlight--
		l.bytes -= call.size
	}
	if call.pending {
		call.pending = false
		id := call.Request.GetAcquire().SessionId
		q.pendingClaims[id] -= request.NumClaims(call.Request.GetAcquire())
		if q.pendingClaims[id] == 0 {
			delete(q.pendingClaims, id)
		}
	}
}

// Fail answers all queued calls with err. The calls that [Queue.Next] has returned stay in flight.
func (q *Queue) Fail(err *pb.Error) {
	for _, l := range q.backlog {
		for _, call := range l.queue {
			q.Finish(call)
			call.Reply(err.Response())
		}
		l.queue = nil
	}
	q.backlog = nil
}

// reject answers a call that would exceed a limit.
func (q *Queue) reject(call *Call, err *pb.Error) {
	if q.config.OnLimit != nil {
		q.config.OnLimit(call.User.Name, err)
	}
	q.Finish(call)
	call.Reply(err.Response())
}

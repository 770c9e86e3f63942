package reference

import (
	"math"
	"slices"
	"strings"
	"time"

	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// never is the deadline of something that does not expire.
const never = time.Duration(math.MaxInt64)

// Live models a live engine (E4, N). It is not safe for concurrent use.
//
// It omits what the rules leave to the implementation. Responses have no error messages, revisions
// or cycles (see [Live.CheckCycle]), lists are not paginated, and the only event is Resized.
type Live struct {
	// Reached counts how often each special case of the rules has applied, so that a test can
	// verify its own coverage.
	Reached map[string]int
	// Granted names the lock of each grant that the last command caused, in order.
	Granted []string
	// Deadlocks has one element for each victim of the last command, in order.
	Deadlocks []*Deadlock
	// Resized is the event of the last command, without its revision and time, if that was a
	// successful Resize.
	Resized *pb.Event

	now      time.Duration // all times are offsets from engine time 0
	sessions []*session    // oldest first
	leases   []*claim      // of all locks, in grant order
	queue    []*claim      // of all locks, in the order of their numbers
	minHolds []*claim      // ended leases that still block their lock (N10)
	records  map[string]record
	values   map[lockKey]string
	payers   map[string]string // the user who is charged for each lock's values (N14)
	sizes    map[string]storedSize
	limits   map[string]uint32 // those that the locks remember (N16)
	floor    int64
	lastAge  int64

	lastNumber uint64 // the last arrival number (N15)
	activity   string // what the model is handling, for Reached
}

type session struct {
	info     *pb.SessionInfo
	ttl      time.Duration
	deadline time.Duration
	last     *acquisition // its seq is 0 if there was none
	queued   *claim       // the claim of last that is in a queue, or nil
}

// arguments are the normalized arguments of an acquire for one of its locks (N5).
type arguments struct {
	lock     string
	mode     pb.Mode
	ttl      time.Duration
	minHold  time.Duration
	noWait   bool
	maxQueue uint32
	limit    uint32
	latest   int64
	once     string
}

// An acquisition is one acquire, for one lock or for a set (N5, N15).
type acquisition struct {
	session  *session
	seq      uint64
	claims   []*claim // in the order of the set
	status   pb.AcquireStatus
	lock     string        // the lock that the status is about
	number   uint64        // of its arrival
	since    time.Duration // when it arrived
	moves    int
	keeps    bool
	deadlock *Deadlock // for status DEADLOCK
}

// A claim is one lock of a request in any stage: not reached yet, queued, a lease or a minimum
// hold.
type claim struct {
	arguments
	request    *acquisition
	session    *session
	number     uint64        // orders it in the queue
	since      time.Duration // when its wait began, or when it was granted
	token      int64
	slot       *uint32
	deadline   time.Duration // the lease's own deadline, or never
	minHoldEnd time.Duration // 0 until the whole request is granted
	revoked    bool
}

func (c *claim) expiry() time.Duration { return min(c.deadline, c.session.deadline) }

// NewLive returns an empty Live at time 0.
func NewLive() *Live {
	return &Live{
		Reached: map[string]int{},
		records: map[string]record{},
		values:  map[lockKey]string{},
		payers:  map[string]string{},
		sizes:   map[string]storedSize{},
		limits:  map[string]uint32{},
	}
}

// Apply advances the clock and runs cmd. It returns nil if cmd is not a request, and panics for
// ListEvents. The response shares memory with the model and must not be modified.
func (m *Live) Apply(cmd *pb.Command) *pb.Response {
	m.Granted = nil
	m.Deadlocks = nil
	m.Resized = nil
	m.advance(time.Duration(cmd.Time))
	switch kind := cmd.Kind.(type) {
	case *pb.Command_Request:
		if field := invalidField(kind.Request); field != "" {
			return invalid(field)
		}
		m.activity = "another request"
		resp := m.dispatch(cmd)
		m.takeTurns()
		return resp
	case *pb.Command_DropLocks_:
		m.dropLocks(kind.DropLocks.Locks)
	case *pb.Command_TokenFloor:
		m.raiseFloor(kind.TokenFloor)
	}
	return nil
}

type sessionRequest interface{ GetSessionId() string }

// asOwner calls handle if the request's session exists and belongs to user (N1, N3).
func asOwner[R sessionRequest](m *Live, user string, req R, handle func(*session, R) *pb.Response) *pb.Response {
	s := m.session(req.GetSessionId())
	if s == nil {
		return reject(pb.Reason_REASON_SESSION_NOT_FOUND)
	}
	if s.info.User != user {
		return reject(pb.Reason_REASON_PERMISSION_DENIED)
	}
	return handle(s, req)
}

// NextDeadline returns the engine time at which the next session, lease or minimum hold expires,
// or the largest duration if there is none.
func (m *Live) NextDeadline() time.Duration {
	next := never
	for _, s := range m.sessions {
		next = min(next, s.deadline)
	}
	for _, c := range m.leases {
		next = min(next, c.expiry())
	}
	for _, c := range m.minHolds {
		next = min(next, c.minHoldEnd)
	}
	return next
}

// advance moves the clock forward, stopping at each deadline on the way (T1, T3).
func (m *Live) advance(to time.Duration) {
	m.note("T2 command exactly at a deadline", m.NextDeadline() == to)
	m.note("T2 command just before a deadline", m.NextDeadline() == to+1)
	for m.NextDeadline() <= to {
		m.now = m.NextDeadline()
		m.activity = "an expiry"
		m.expire()
	}
	m.now = max(m.now, to)
}

// expire ends everything that is due now: first requests, then leases, and then the queues advance
// (N3).
func (m *Live) expire() {
	ending := func(s *session) bool { return s.deadline == m.now }
	expiring := func(c *claim) bool { return c.expiry() == m.now }
	abandoned := filter(m.queue, func(c *claim) bool { return ending(c.session) })
	for _, c := range abandoned {
		holders := onLock(m.leases, c.lock)
		m.note("N3 waiter and holder expire together", slices.ContainsFunc(holders, expiring))
		m.note("N15 session ends while keeping", len(c.request.taken()) > 0)
		m.dequeue(c)
	}
	// The order decides which lock the status ENDED of a set names.
	for _, c := range inNameOrder(filter(m.leases, expiring)) {
		m.note("N4 lease expires before its session", !ending(c.session))
		m.note("N9 revoked lease expires before its session", c.revoked && !ending(c.session))
		m.endLease(c)
	}
	m.minHolds = filter(m.minHolds, func(c *claim) bool { return c.minHoldEnd > m.now })
	m.sessions = slices.DeleteFunc(m.sessions, ending)
	m.takeTurns()
	m.advanceQueues()
	m.takeTurns()
}

func (m *Live) note(label string, reached bool) {
	if reached {
		m.Reached[label]++
	}
}

// session returns the open session with the given ID, or nil.
func (m *Live) session(id string) *session {
	return find(m.sessions, func(s *session) bool { return s.info.Id == id })
}

func onLock(claims []*claim, lock string) []*claim {
	return filter(claims, func(c *claim) bool { return c.lock == lock })
}

// inNameOrder returns a copy of claims that is sorted by lock.
func inNameOrder(claims []*claim) []*claim {
	byLock := func(a, b *claim) int { return strings.Compare(a.lock, b.lock) }
	return slices.SortedStableFunc(slices.Values(claims), byLock)
}

func ownedBy(claims []*claim, s *session) []*claim {
	return filter(claims, func(c *claim) bool { return c.session == s })
}

func withToken(claims []*claim, lock string, token int64) *claim {
	return find(claims, func(c *claim) bool { return c.lock == lock && c.token == token })
}

func without(claims []*claim, removed *claim) []*claim {
	return filter(claims, func(c *claim) bool { return c != removed })
}

// filter returns a new slice of the matching elements.
func filter[T any](list []T, match func(T) bool) (matches []T) {
	for _, v := range list {
		if match(v) {
			matches = append(matches, v)
		}
	}
	return matches
}

// find returns the first matching element, or nil.
func find[T any](list []*T, match func(*T) bool) *T {
	if i := slices.IndexFunc(list, match); i >= 0 {
		return list[i]
	}
	return nil
}

func reject(reason pb.Reason) *pb.Response { return (&pb.Error{Reason: reason}).Response() }

func invalid(field string) *pb.Response {
	return (&pb.Error{Reason: pb.Reason_REASON_INVALID_ARGUMENT, Field: field}).Response()
}

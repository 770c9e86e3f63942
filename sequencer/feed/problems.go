package feed

import (
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/access"
	"github.com/leasekeeper/lkactor/sequencer/internal/wire"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// This file keeps the recent deadlocks, expiries, revocations, rejected writes and failed jobs for
// the console. Each kind has its own buffer, because a busy server overwrites the log of events
// within a second.

// These limits apply to each kind of problem.
const (
	maxProblems     = 1000
	maxProblemBytes = 4 << 20
)

// maxProblemListBytes lets the six lists of a response share one page.
const maxProblemListBytes = wire.MaxPageBytes / 6

// namesPerItem is the number of names that cost as much to compare as one item costs to examine.
const namesPerItem = 16

type problems struct {
	deadlocks      recent[problem]
	expiries       recent[problem]
	rejectedWrites recent[problem]
	revocations    recent[problem]
	failedJobs     recent[problem]
}

type problem struct {
	loggedEvent
	revision uint64
	outage   time.Duration // see Silence.Downtime
}

// event returns p as the user may see it.
func (p *problem) event(user *access.User) *pb.Event {
	e := p.redacted(p.revision, user)
	if p.outage > 0 {
		e.Outage = durationpb.New(p.outage)
	}
	return e
}

// record retains e if it is a problem.
func (p *problems) record(e *loggedEvent, revision uint64, tracker *outageTracker) {
	var buffer *recent[problem]
	var outage time.Duration
	bytes := len(e.Once)
	switch {
	case e.Type == lease.EventDeadlock:
		buffer = &p.deadlocks
		bytes += wire.SessionSize(e.Client)
		for _, edge := range e.Detail.Deadlock.Through {
			bytes += wire.SessionSize(edge.Blocker)
		}
	case e.IsExpiry():
		buffer = &p.expiries
		outage = tracker.Explain(&e.Event).Downtime
		bytes += wire.SessionSize(e.Client)
	case e.Type == lease.EventWriteRejected:
		buffer = &p.rejectedWrites
		bytes += len(e.Detail.Key)
	case isRevocation(&e.Event):
		buffer = &p.revocations
		bytes += wire.SessionSize(e.Client)
	case e.Detail != nil && e.Detail.Outcome.IsFailure():
		buffer = &p.failedJobs
		bytes += wire.SessionSize(e.Client)
	default:
		return
	}
	for lock := range e.Locks() {
		bytes += len(lock)
	}
	buffer.add(problem{*e, revision, outage}, bytes, maxProblems, maxProblemBytes)
}

// isRevocation reports whether a user has revoked a lease, ended one by force, cleared a minimum
// hold, or canceled a wait by revoking its session.
func isRevocation(e *lease.Event) bool {
	switch e.Type {
	case lease.EventRevoked, lease.EventLeaseEnded, lease.EventMinHoldEnded, lease.EventWithdrawn:
		return e.Cause == lease.CauseRevoked
	}
	return false
}

// forcedLeases has the leases that a user has ended by force.
type forcedLeases map[forcedLease]bool

type forcedLease struct {
	lock  string
	token lease.Token
	user  string
}

// supersede reports whether p revokes a lease that the same user then ended by force, as the
// forced revocation of a session does. It must be called for each problem, newest first.
func (f forcedLeases) supersede(p *problem) bool {
	if p.Cause != lease.CauseRevoked || p.Detail == nil {
		return false
	}
	key := forcedLease{p.Lock, p.Token, p.Detail.User}
	if p.Type == lease.EventLeaseEnded {
		f[key] = true
	}
	return p.Type == lease.EventRevoked && f[key]
}

// A problemFilter selects the problems that a request asks for and its user may see.
type problemFilter struct {
	req      *pb.ListProblemsRequest
	visible  filter // of all locks
	examined int    // problems, and their locks and sessions
}

func (f *problemFilter) matches(p *problem) bool {
	f.examined++
	if f.req.GetMaxRevision() != 0 && p.revision > f.req.MaxRevision {
		return false
	}
	hasLock := f.req.GetLock() == "" || f.concernsLock(p, f.req.Lock)
	hasSession := f.req.GetSessionId() == "" || f.concernsSession(p, f.req.SessionId)
	if !hasLock || !hasSession {
		return false
	}
	if f.visible.seesEntry(&p.Entry) {
		return true
	}
	// A user also learns why a job on one of the user's locks has failed or has lost that lock.
	if p.Detail == nil {
		return false
	}
	f.examined += len(p.Detail.Locks) / namesPerItem
	return slices.ContainsFunc(p.Detail.Locks, f.visible.sees)
}

func (f *problemFilter) concernsLock(p *problem, lock string) (found bool) {
	names := 0
	for other := range p.Locks() {
		names++
		found = found || other == lock
	}
	f.examined += names / namesPerItem
	return found && f.visible.sees(lock)
}

func (f *problemFilter) concernsSession(p *problem, id string) (found bool) {
	names := 0
	for c := range p.Clients() {
		names++
		found = found || c.ID == id
	}
	f.examined += names / namesPerItem
	return found
}

// ListProblems returns the recent problems, and the current leases that have made a lock refuse a
// request. It lists those that match req and that the user may see (A6). The instant now must not
// precede the newest refusal. The cost is the work beyond building the response, in equivalent
// response bytes.
func (f *Feed) ListProblems(
	req *pb.ListProblemsRequest, now lease.Instant, user *access.User,
) (resp *pb.Response, cost int) {
	selection := problemFilter{req: req, visible: newFilter(user, "", "")}
	newest := func(buffer *recent[problem]) []*pb.Event {
		page := wire.Page[*pb.Event]{MaxItems: req.GetPageSize(), MaxBytes: maxProblemListBytes}
		forced := make(forcedLeases)
		for i := buffer.len - 1; i >= 0 && !page.Full(); i-- {
			if p := &buffer.at(i).item; !forced.supersede(p) && selection.matches(p) {
				page.Add(p.event(user))
			}
		}
		return page.Items
	}
	refusing, examined := f.refusers.list(req, newFilter(user, req.GetLock(), req.GetSessionId()), now, &f.tracker)
	list := &pb.ListProblemsResponse{
		RefusingLeases: refusing,
		Deadlocks:      newest(&f.problems.deadlocks),
		Expiries:       newest(&f.problems.expiries),
		RejectedWrites: newest(&f.problems.rejectedWrites),
		Revocations:    newest(&f.problems.revocations),
		FailedJobs:     newest(&f.problems.failedJobs),
	}
	cost = (examined + selection.examined) * wire.ExaminedItemBytes
	return &pb.Response{Result: &pb.Response_ListProblems{ListProblems: list}}, cost
}

package feed

import (
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/access"
	"github.com/leasekeeper/lkactor/sequencer/internal/wire"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// This file keeps the recent deadlocks, expiries, revocations and rejected writes for the console.
// Each kind has its own buffer, because a busy server overwrites the log of events within a second.

// These limits apply to each kind of problem.
const (
	maxProblems     = 1000
	maxProblemBytes = 4 << 20
)

// maxProblemListBytes lets the five lists of a response share one page.
const maxProblemListBytes = wire.MaxPageBytes / 5

type problems struct {
	deadlocks      recent[problem]
	expiries       recent[problem]
	rejectedWrites recent[problem]
	revocations    recent[problem]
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
	bytes := len(e.Lock) + len(e.Once)
	switch {
	case e.Type == lease.EventDeadlock:
		buffer = &p.deadlocks
		bytes += wire.SessionSize(e.Client)
		for _, edge := range e.Detail.Deadlock.Through {
			bytes += len(edge.Lock) + wire.SessionSize(edge.Blocker)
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
	default:
		return
	}
	buffer.add(problem{*e, revision, outage}, bytes, maxProblems, maxProblemBytes)
}

// isRevocation reports whether a user has revoked a lease, ended one by force, or canceled a wait
// by revoking its session.
func isRevocation(e *lease.Event) bool {
	switch e.Type {
	case lease.EventRevoked, lease.EventLeaseEnded, lease.EventWithdrawn:
		return e.Cause == lease.CauseRevoked
	}
	return false
}

// ListProblems returns the recent deadlocks, expiries, revocations and rejected writes, and the
// current leases that have made a lock refuse a request. It lists those that match req and that the
// user may see (A6). The instant now must not precede the newest refusal. The cost is the work
// beyond building the response, in equivalent response bytes.
func (f *Feed) ListProblems(
	req *pb.ListProblemsRequest, now lease.Instant, user *access.User,
) (resp *pb.Response, cost int) {
	filter := newFilter(user, req.GetLock(), req.GetSessionId())
	newest := func(buffer *recent[problem]) []*pb.Event {
		page := wire.Page[*pb.Event]{MaxItems: req.GetPageSize(), MaxBytes: maxProblemListBytes}
		for i := buffer.len - 1; i >= 0 && !page.Full(); i-- {
			cost += wire.ExaminedItemBytes
			p := &buffer.at(i).item
			otherLock := req.GetLock() != "" && p.Lock != req.Lock
			tooNew := req.GetMaxRevision() != 0 && p.revision > req.MaxRevision
			if !otherLock && !tooNew && filter.matches(&p.loggedEvent) {
				page.Add(p.event(user))
			}
		}
		return page.Items
	}
	refusing, examined := f.refusers.list(req, filter, now)
	cost += examined * wire.ExaminedItemBytes
	list := &pb.ListProblemsResponse{
		RefusingLeases: refusing,
		Deadlocks:      newest(&f.problems.deadlocks),
		Expiries:       newest(&f.problems.expiries),
		RejectedWrites: newest(&f.problems.rejectedWrites),
		Revocations:    newest(&f.problems.revocations),
	}
	return &pb.Response{Result: &pb.Response_ListProblems{ListProblems: list}}, cost
}

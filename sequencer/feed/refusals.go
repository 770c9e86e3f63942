package feed

import (
	"time"

	"github.com/google/btree"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/internal/wire"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// This file tracks the leases that have made other jobs give up. A cron job that hangs has no
// waiters, because its later runs do not queue, so no wait chain would lead to it.

// maxExaminedRefusers limits the work of one ListProblems call.
const maxExaminedRefusers = wire.MaxPageBytes / wire.ExaminedItemBytes

// A refuser is a current lease that has refused a request.
type refuser struct {
	lease.Entry
	refusals    uint64
	lastRefusal lease.Instant
	// heldFor is how long the lease had been held at its last refusal. It does not grow with time, so
	// a long job that refused others only when it started does not look like one that hangs.
	heldFor time.Duration
}

// refusers has at most one lease per lock: only the oldest one counts as refusing, and it remains
// the oldest until it ends. The quotas on leases therefore bound its size.
type refusers struct {
	byLock    map[string]*refuser
	byHeldFor *btree.BTreeG[*refuser] // greatest first
}

func newRefusers() refusers {
	const degree = 16
	heldLonger := func(a, b *refuser) bool {
		if a.heldFor != b.heldFor {
			return a.heldFor > b.heldFor
		}
		return a.Lock < b.Lock
	}
	return refusers{byLock: make(map[string]*refuser), byHeldFor: btree.NewG(degree, heldLonger)}
}

// record forgets a lease if e ends it.
func (rs *refusers) record(e *lease.Event) {
	if e.Type != lease.EventLeaseEnded {
		return
	}
	if r := rs.byLock[e.Lock]; r != nil && r.Token == e.Token {
		rs.byHeldFor.Delete(r)
		delete(rs.byLock, e.Lock)
	}
}

// AddRefusal records that a lock refused a request at now. oldest is the lock's oldest lease, which
// AddRefusal does not retain.
func (f *Feed) AddRefusal(oldest *lease.Entry, now lease.Instant) {
	rs := &f.refusers
	r := rs.byLock[oldest.Lock]
	if r == nil {
		r = &refuser{Entry: *oldest}
		rs.byLock[r.Lock] = r
	} else {
		rs.byHeldFor.Delete(r)
	}
	r.refusals++
	r.lastRefusal = now
	r.heldFor = f.tracker.length(span{r.Since, now})
	rs.byHeldFor.ReplaceOrInsert(r)
}

// LongestRefusingHold returns the longest time for which a current lease had been held when it last
// refused a request, or 0 (A6).
func (f *Feed) LongestRefusingHold() time.Duration {
	r, ok := f.refusers.byHeldFor.Min()
	if !ok {
		return 0
	}
	return r.heldFor
}

// list returns a page of the leases that match req and filter, and the number that it has examined.
func (rs *refusers) list(
	req *pb.ListProblemsRequest, filter filter, now lease.Instant, outages *outageTracker,
) (_ []*pb.RefusingLease, examined int) {
	page := wire.Page[*pb.RefusingLease]{MaxItems: req.GetPageSize(), MaxBytes: maxProblemListBytes}
	visit := func(r *refuser) (more bool) {
		examined++
		if filter.matchesEntry(&r.Entry) {
			page.Add(&pb.RefusingLease{
				Lock:       r.Lock,
				Session:    wire.Session(r.Client),
				Token:      int64(r.Token),
				Refusals:   r.refusals,
				HeldFor:    durationpb.New(r.heldFor),
				RefusedAgo: durationpb.New(outages.length(span{r.lastRefusal, now})),
			})
		}
		return !page.Full() && examined < maxExaminedRefusers
	}
	if req.GetLock() == "" {
		rs.byHeldFor.Ascend(visit)
		return page.Items, examined
	}
	if r := rs.byLock[req.Lock]; r != nil {
		visit(r)
	}
	return page.Items, examined
}

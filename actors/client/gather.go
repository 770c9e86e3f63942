package client

import (
	"context"
	"errors"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/leasekeeper/lkactor/actors/internal/timing"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

const (
	// patience is how long a job keeps its unused leases while its queue stands still. Yielding at
	// once would waste most grants, and so would yielding in a queue that is long but moves.
	patience = time.Second
	// After maxYields, a job keeps its leases for as long as it has to wait, so it cannot starve.
	maxYields = 10
)

// A gatherer acquires the locks of a job (N15).
//
// A job that sat on its first locks while it waited for the next would block jobs that have nothing
// to do with that one, and those would block others. So it yields them:
//
//	holds a, waits for b ─▶ the queue stands still ─▶ yields a ─▶ is granted b ─▶ tries a ─▶ works
//	        ▲                                                                       │ busy
//	        └──────────────────────── waits for a ◀─ yields b ◀─────────────────────┘
//
// It never waits while it holds a lock with a later name, so such jobs cannot deadlock.
type gatherer struct {
	claims  []Claim // in name order
	ordered bool    // the job never yields
	wait    *wait
	ticket  ticket
	yields  int
}

// keepsOrder reports whether a job must reach the service's queues promptly and stay in them.
// Otherwise NoWait and MaxQueue could refuse a job that they had admitted, and Latest would keep
// replacing the job that is about to run.
func keepsOrder(job *Job) bool {
	return job.KeepOrder || slices.ContainsFunc(job.Locks, func(c Claim) bool { return c.mayRefuse() || c.hasLatest })
}

// gather adds a lease for each claim to the empty group g.
func (ga *gatherer) gather(ctx context.Context, g *Group) error {
	held := make([]*Lease, len(ga.claims))
	isHeld := func(l *Lease) bool { return l != nil }
	for i := ga.first(); i >= 0; i = slices.Index(held, nil) {
		a := &acquisition{Claim: ga.claims[i], wait: ga.wait, try: slices.ContainsFunc(held[i:], isHeld)}
		mayYield := !ga.ordered && ga.yields < maxYields
		if mayYield && slices.ContainsFunc(held, isHeld) {
			a.onStall = func(ctx context.Context) error { return ga.yield(ctx, held) }
			a.impatient = slices.ContainsFunc(held, hasMinHold)
		}

		l, err := ga.acquire(ctx, g, a)
		if refusal := refusalOf(err); refusal != nil && a.try {
			ga.wait.busy(a.lock, refusal)
			err = ga.yield(ctx, held[i:])
		}
		if err != nil {
			return err
		}
		held[i] = l
		if l != nil && l.ownTTL && slices.Contains(held, nil) {
			stop := l.keepRenewing(a.expireAfter)
			defer stop()
		}
	}
	return nil
}

// hasMinHold reports whether l, which may be nil, has a minimum hold, which a wait would use up.
func hasMinHold(l *Lease) bool { return l != nil && l.minHold }

// first returns the index of the claim to begin with, or -1 if there are none. It prefers the one
// with Once, so that a job whose work is done waits for no other lock.
func (ga *gatherer) first() int {
	once := slices.IndexFunc(ga.claims, func(c Claim) bool { return c.hasOnce })
	switch {
	case len(ga.claims) == 0:
		return -1
	case ga.ordered || once < 0:
		return 0
	}
	return once
}

func (ga *gatherer) acquire(ctx context.Context, g *Group, a *acquisition) (*Lease, error) {
	b := g.session.client.backlog
	b.beginRequest(a.lock, ga.ticket)
	defer b.endRequest(a.lock, ga.ticket)
	return g.acquire(ctx, a)
}

// refusalOf returns the response of an acquire that has failed with the status LOCKED, or nil.
func refusalOf(err error) *pb.AcquireResponse {
	failure, ok := errors.AsType[*AcquireError](err)
	if !ok || failure.Response.GetStatus() != pb.AcquireStatus_ACQUIRE_STATUS_LOCKED {
		return nil
	}
	return failure.Response
}

// yield releases the leases that are not nil, and sets them to nil.
func (ga *gatherer) yield(ctx context.Context, leases []*Lease) error {
	ga.yields++
	var releases errgroup.Group
	for _, l := range leases {
		if l != nil {
			releases.Go(func() error { return l.yield(ctx) })
		}
	}
	clear(leases)
	return releases.Wait()
}

// keepRenewing keeps the wait for other locks from using up a lease's ExpireAfter. It renews the
// lease for ttl until stop is called or the lease ends.
func (l *Lease) keepRenewing(ttl time.Duration) (stop func()) {
	ctx, stop := context.WithCancel(l.ctx)
	go func() {
		for timing.Sleep(ctx, min(ttl/4, maxKeepAliveInterval)) {
			// The work needs the time from a renewal in progress, so stop does not cancel it.
			_ = l.Renew(l.ctx, ttl) // the group reports the expiry if it keeps failing
		}
	}()
	return stop
}

// yield releases a lease that has not been used. It fails if the lease was lost or revoked.
func (l *Lease) yield(ctx context.Context) error {
	s := l.session
	req, err := l.beginYield()
	if err != nil {
		return err
	}
	resp, err := s.cleanUp(ctx, req)
	if err != nil || !resp.GetRelease().GetRevoked() {
		return err // the session repeats a failed release before its next acquire, or when it closes
	}

	// A deadlock revokes leases too, but only an operator wants the job stopped.
	r, err := s.do(ctx, s.keepAliveRequest())
	if err == nil && r.GetKeepAlive().GetLastStatus() == pb.AcquireStatus_ACQUIRE_STATUS_DEADLOCK {
		return l.lossError(ErrDeadlock)
	}
	return l.lossError(ErrRevoked)
}

// beginYield takes the lease out of its group, and returns the request that the caller must send.
func (l *Lease) beginYield() (*pb.Request, error) {
	l.session.mu.Lock()
	defer l.session.mu.Unlock()
	l.checkExpiry()
	if l.lost != nil {
		return nil, l.lost
	}
	l.released = true
	l.minHold = false
	l.leaveGroup()
	l.stop(errReleased)
	l.remove()
	req := l.queueRelease(true)
	req.GetRelease().Yielded = true
	return req, nil
}

package client

import (
	"context"
	"errors"
	"slices"
)

// A Group is the set of leases on which one piece of work depends. [Session.AcquireAll] and
// [Session.Transact] create groups. A Group is safe for concurrent use.
//
// [Lease.Release] takes one lease out of the group. The work goes on under the others, and may
// acquire that lock again in any mode, once any minimum hold has ended (see [MinHold]). A lease
// that is known to be lost stays in the group even after its release, so the group still reports
// the loss.
type Group struct {
	session *Session
	ctx     context.Context
	cancel  context.CancelCauseFunc

	// The remaining fields are guarded by session.mu.
	leases    []*Lease
	workEnded bool // see endWork
	single    bool // set by WithLock, whose work ends with its only lease
	// minHolds has, for each lock, the last lease with a minimum hold that has left the group.
	minHolds map[string]*Lease
}

func (s *Session) newGroup(parent context.Context) *Group {
	ctx, cancel := context.WithCancelCause(withEnclosingSession(parent, s.id))
	return &Group{session: s, ctx: ctx, cancel: cancel}
}

// Context returns a context that is canceled when any lease in the group is lost, with the same
// cause, and when the whole group is released. Releasing one lease does not cancel it.
func (g *Group) Context() context.Context { return g.ctx }

// Leases returns the group's leases in the order in which they were acquired.
func (g *Group) Leases() []*Lease {
	g.session.mu.Lock()
	defer g.session.mu.Unlock()
	return slices.Clone(g.leases)
}

// Lease returns the group's lease on lock, or nil if it has none, as after [Lease.Release].
func (g *Group) Lease(lock string) *Lease {
	g.session.mu.Lock()
	defer g.session.mu.Unlock()
	for _, l := range g.leases {
		if l.Lock() == lock {
			return l
		}
	}
	return nil
}

// Acquire is like [Session.Acquire] and adds the lease to the group. It also stops waiting when the
// group's context is canceled.
func (g *Group) Acquire(ctx context.Context, lock string, opts ...Option) (*Lease, error) {
	waitCtx, stop := withCancelOf(ctx, g.ctx)
	defer stop()
	l, err := g.session.Acquire(waitCtx, lock, opts...)
	if failure, ok := errors.AsType[*AcquireError](err); ok {
		canceledByGroup := ctx.Err() == nil && errors.Is(err, context.Canceled)
		if canceledByGroup {
			failure.Err = context.Cause(g.ctx)
		} else if errors.Is(err, ErrDeadlock) {
			g.cancel(err)
		}
		return nil, err
	}
	if err := g.add(l); err != nil {
		_ = l.Abandon(ctx) // continues in the background if it fails
		return nil, &AcquireError{Lock: lock, Err: err}
	}
	return l, nil
}

// AcquireAll acquires the claimed locks in name order, each with its own options, and adds the
// leases to the group. It holds the first lock while it waits for the next. Identical claims count
// once. If two claims on a lock differ, or a shared one has [MinHold], it acquires nothing and
// returns [ErrInvalidArgument]. Other errors are as for [Group.Acquire].
func (g *Group) AcquireAll(ctx context.Context, claims ...Claim) error {
	claims, err := inNameOrder(claims)
	if err != nil {
		return err
	}
	for _, c := range claims {
		if c.options().hasOnce {
			return invalidClaim(c.lock, errNeedsWork)
		}
	}
	return g.acquireInOrder(ctx, claims)
}

func (g *Group) acquireInOrder(ctx context.Context, claims []Claim) error {
	for _, c := range claims {
		if _, err := g.Acquire(ctx, c.lock, c.opts...); err != nil {
			return err
		}
	}
	return nil
}

func (g *Group) setSingle() {
	g.session.mu.Lock()
	defer g.session.mu.Unlock()
	g.single = true
}

// add adds l to the group, unless the lease or the group has been canceled.
func (g *Group) add(l *Lease) error {
	g.session.mu.Lock()
	defer g.session.mu.Unlock()
	if l.lost != nil {
		return l.lost
	}
	if g.ctx.Err() != nil {
		return context.Cause(g.ctx)
	}
	l.group = g
	g.leases = append(g.leases, l)
	return nil
}

// Release cancels the group's context, releases every lease as by [Lease.Release], and joins the
// errors. The group cannot acquire locks afterwards.
func (g *Group) Release(ctx context.Context) error { return g.release(ctx, false) }

// Abandon is like Release, but leaves no minimum hold (see [MinHold]). Use it if the work never
// started.
func (g *Group) Abandon(ctx context.Context) error { return g.release(ctx, true) }

// abandonInBackground is like Abandon, but does not wait. The session finishes the releases before
// its next acquire, or when it closes.
func (g *Group) abandonInBackground() {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	_ = g.Abandon(ctx)
}

func (g *Group) release(ctx context.Context, skipMinHold bool) error {
	for _, l := range g.Leases() {
		if err := l.checkNotPinned(); err != nil {
			return err
		}
	}

	// Stop all leases before releasing any. Otherwise a slow release could let another lease
	// expire, and that lease would be reported as lost.
	_ = g.stop() // each release reports its own loss

	// Release in reverse order, so that a waiter that acquires the locks in the same order finds
	// the later ones free.
	var errs []error
	for _, l := range slices.Backward(g.Leases()) {
		errs = append(errs, l.release(ctx, skipMinHold))
	}
	return errors.Join(errs...)
}

// stop cancels the contexts of the group and its leases, and returns the losses so far.
func (g *Group) stop() error {
	g.session.mu.Lock()
	defer g.session.mu.Unlock()
	// Check all leases first, because stopping one cancels the group with its cause.
	lost := g.lossLocked()
	for _, l := range g.leases {
		l.stop(errReleased)
	}
	g.cancel(errReleased)
	return lost
}

// loss returns the losses so far, even those that a late timer has not noticed yet.
func (g *Group) loss() error {
	g.session.mu.Lock()
	defer g.session.mu.Unlock()
	return g.lossLocked()
}

// endWork reports whether no lease has been lost so far. If so, a later expiry is not a loss.
func (g *Group) endWork() bool {
	g.session.mu.Lock()
	defer g.session.mu.Unlock()
	g.workEnded = g.lossLocked() == nil
	return g.workEnded
}

func (g *Group) lossLocked() error {
	var losses []error
	for _, l := range g.leases {
		l.checkExpiry()
		if !g.workEnded || !l.timedOut {
			losses = append(losses, l.lost)
		}
	}
	return errors.Join(losses...)
}

// clearMinHolds clears the minimum holds of the leases that were released early (N10). The
// session's next acquire waits for that.
func (g *Group) clearMinHolds() {
	s := g.session
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, l := range g.minHolds {
		req := l.queueRelease(true)
		s.cleanUpInBackground(req)
	}
}

// finish releases the group, waiting a bounded time. It returns an error only if a lease was lost.
func (g *Group) finish(ctx context.Context, skipMinHold bool) error {
	ctx, cancel := context.WithTimeout(ctx, g.session.closeTimeout())
	defer cancel()
	if err := g.release(ctx, skipMinHold); errors.Is(err, ErrLeaseLost) {
		return err
	}
	return nil
}

// AcquireAll returns a new group with a lease for each claim, as by [Group.AcquireAll]. It proceeds
// in name order and holds the first lock while it waits for the next, so sessions that use only
// AcquireAll cannot deadlock. If it fails, it releases the leases acquired so far without leaving a
// minimum hold.
//
// Sessions that use another order can still make this one a deadlock victim. If it held no lease
// before the call, AcquireAll starts over, until ctx is done.
func (s *Session) AcquireAll(ctx context.Context, claims ...Claim) (*Group, error) {
	heldNothing := s.holdsNothing()
	for attempt := 1; ; attempt++ {
		g := s.newGroup(s.leaseParent(ctx))
		err := g.AcquireAll(ctx, claims...)
		if err == nil {
			return g, nil
		}
		_ = g.finish(ctx, true) // a loss does not matter, because no work has started
		startOver := heldNothing && errors.Is(err, ErrDeadlock) && ctx.Err() == nil
		if !startOver {
			return nil, err
		}
		s.logAbort(attempt, err)
	}
}

// withCancelOf returns a child of parent that is also canceled when other is, with the same cause.
func withCancelOf(parent, other context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(parent)
	if other.Err() != nil {
		cancel(context.Cause(other))
	}
	stop := context.AfterFunc(other, func() { cancel(context.Cause(other)) })
	return ctx, func() {
		stop()
		cancel(nil)
	}
}

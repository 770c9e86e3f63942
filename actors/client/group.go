package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/leasekeeper/lkactor/actors/internal/timing"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// A Group is the set of leases on which the work of a job depends; see [Client.Run]. A Group
// is safe for concurrent use.
//
// [Lease.Release] takes one lease out of the group. The work goes on under the others, and may
// acquire that lock again in any mode, once any minimum hold has ended (see [MinHold]). A lease
// that is known to be lost stays in the group even after its release, so the group still reports
// the loss.
type Group struct {
	session *Session
	parent  context.Context // the job's
	ctx     context.Context
	cancel  context.CancelCauseFunc

	// The remaining fields are guarded by session.mu.
	leases    []*Lease // in name order
	workEnded bool     // see endWork
	single    bool     // set by WithLock, whose work ends with its only lease
	// minHolds has, for each lock, the last lease with a minimum hold that has left the group.
	minHolds map[string]*Lease
}

func (s *Session) newGroup(parent context.Context) *Group {
	ctx, cancel := context.WithCancelCause(withEnclosingSession(parent, s))
	return &Group{session: s, parent: parent, ctx: ctx, cancel: cancel}
}

// err returns why the group has been canceled, or nil. If the job's context is done, the result
// matches both its error and its cause.
func (g *Group) err() error {
	cause := context.Cause(g.ctx) // first, because the parent may be canceled in between
	return cmp.Or(timing.ContextError(g.parent), cause)
}

// Session returns the job's session, for its ID and for [Session.Detach]. The work must not close
// it.
//
// Unstable: it is exported for the lkactor command, and any release may change it.
func (g *Group) Session() *Session { return g.session }

// Context returns the context of the work. It is canceled when any lease in the group is lost, with
// the same cause, and when the job is canceled or ends. Releasing one lease does not cancel it.
func (g *Group) Context() context.Context { return g.ctx }

// Leases returns the group's leases in the order of their locks' names.
func (g *Group) Leases() []*Lease {
	g.session.mu.Lock()
	defer g.session.mu.Unlock()
	return slices.Clone(g.leases)
}

// Lease returns the group's lease on lock, or nil if it has none, as after [Lease.Release].
func (g *Group) Lease(lock string) *Lease {
	g.session.mu.Lock()
	defer g.session.mu.Unlock()
	if i, found := searchLeases(g.leases, lock); found {
		return g.leases[i]
	}
	return nil
}

// Acquire is like [Session.Acquire] and adds the lease to the group. It also stops waiting when the
// group's context is canceled.
//
// Locks can be added in any order. After [ErrDeadlock], return the error, and [Client.Run] repeats
// the work. Hundreds of such jobs that compete for the same locks abort each other again and again,
// so run fewer at once, for example with a semaphore (see [Limit]) among the job's Locks.
func (g *Group) Acquire(ctx context.Context, lock string, opts ...Option) (*Lease, error) {
	return g.session.acquireOne(ctx, Lock(lock, opts...), g.acquire)
}

func (g *Group) acquire(ctx context.Context, a *acquisition) ([]*Lease, error) {
	waitCtx, stop := timing.WithCancelOf(ctx, g.ctx)
	defer stop()
	leases, err := g.session.acquire(waitCtx, a)
	if failure, ok := errors.AsType[*AcquireError](err); ok {
		// waitCtx takes only the cause from the group, so it reports even a deadline as Canceled.
		canceledByGroup := errors.Is(err, context.Canceled) && ctx.Err() != context.Canceled && g.ctx.Err() != nil
		if canceledByGroup {
			failure.Err = g.err()
		} else if errors.Is(err, ErrDeadlock) && !isContextError(err) {
			g.cancel(err)
		}
		return nil, err
	}
	if err := g.add(leases); err != nil {
		_ = g.session.abandonAll(ctx, leases) // continues in the background if it fails
		return nil, a.failure(nil, cmp.Or(g.err(), err))
	}
	return leases, nil
}

// awaitMargin waits until every lease has at least half the session's TTL left. A delayed grant may
// have so little that the work would be stopped right after its start.
func (g *Group) awaitMargin(ctx context.Context) error {
	defer g.session.recordWait(time.Now())
	for _, l := range g.Leases() {
		// A keepalive cannot move a lease's own deadline.
		for !l.ownTTL && g.ctx.Err() == nil {
			extended := l.nextExtensionIfBelow(g.session.ttl / 2)
			if extended == nil {
				break
			}
			select {
			case <-extended:
			case <-g.ctx.Done():
			case <-ctx.Done():
				return timing.ContextError(ctx)
			}
		}
	}
	return cmp.Or(g.loss(), g.err())
}

// add adds leases to the group, unless one of them or the group has been canceled.
func (g *Group) add(leases []*Lease) error {
	g.session.mu.Lock()
	defer g.session.mu.Unlock()
	for _, l := range leases {
		if l.ctx.Err() != nil {
			return context.Cause(l.ctx)
		}
	}
	if g.ctx.Err() != nil {
		return context.Cause(g.ctx)
	}
	for _, l := range leases {
		l.group = g
		i, _ := searchLeases(g.leases, l.Lock())
		g.leases = slices.Insert(g.leases, i, l)
	}
	return nil
}

// Abandon is for work that cannot start after all. It cancels the group's context, and releases
// every lease without leaving a minimum hold (see [MinHold]) or recording the value of [Once]. It
// joins the errors, which are as for [Lease.Release]. The job still ends with the work's own error.
// The minimum holds of leases that the work has already released may be cleared too.
func (g *Group) Abandon(ctx context.Context) error {
	// Stop all leases before releasing any. Otherwise a slow release could let another lease
	// expire, and that lease would be reported as lost.
	_ = g.stop() // each release reports its own loss
	return g.session.abandonAll(ctx, g.Leases())
}

// abandonAll releases leases without leaving minimum holds, and joins the errors. The leases must
// be in name order. If leases includes part of a set, it must include every unreleased lease of
// that set, because one cancel ends the whole set.
func (s *Session) abandonAll(ctx context.Context, leases []*Lease) error {
	s.mu.Lock()
	for _, l := range leases {
		l.confirm(true) // no work has relied on it
	}
	s.mu.Unlock()
	var cancelErr error
	if req := s.cancelLastSet(leases); req != nil {
		if err := s.sendRelease(ctx, req); err != nil {
			cancelErr = fmt.Errorf("release locks: %w", err)
		}
	}
	errs := make([]error, len(leases))
	_ = sendAll(leases, func(l *Lease) error {
		i, _ := searchLeases(leases, l.Lock())
		errs[i] = l.release(ctx, true) // after a cancel, this sends nothing and only reports a loss
		return nil
	})
	return joinLeaseErrors(append(errs, cancelErr))
}

// cancelLastSet marks as released the leases that the session's last acquire was granted as a set.
// It returns one request that releases them all, which the caller must send, or nil if each needs
// its own. On a slow link, thousands of releases would not finish before Close gives up.
func (s *Session) cancelLastSet(leases []*Lease) *pb.Request {
	select {
	case s.acquiring <- struct{}{}:
		defer func() { <-s.acquiring }()
	default:
		// Another acquire is in progress, and the service can cancel only the last one (N6).
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	set := slices.DeleteFunc(slices.Clone(leases), func(l *Lease) bool { return l.seq != s.seq || l.state.release == releaseBegun })
	// Operators should see an expiry as such, and only a release can report one. A set with an
	// expired lease therefore needs separate releases (N7). If the set has a minimum hold, it is
	// canceled all the same, because clearing the hold matters more than recording the expiry. A
	// cancel would also end a lease that must be kept until Close; see keepUntilClose.
	hasMinHold := slices.ContainsFunc(set, func(l *Lease) bool { return l.minHold })
	for _, l := range set {
		l.checkExpiry()
		if l.state.release == releaseAtClose || l.state.use == useExpired && !hasMinHold {
			return nil
		}
	}
	if len(set) < 2 {
		return nil
	}
	for _, l := range set {
		l.stop(useFinished, errReleased)
		l.beginRelease()
		l.remove()
	}
	return s.queueCancel(s.seq)
}

// abandonInBackground is like Abandon, but does not wait. The session finishes the releases before
// its next acquire, or when it closes.
func (g *Group) abandonInBackground() { _ = g.Abandon(canceledContext()) }

// canceledContext returns a context with which a release continues in the background.
func canceledContext() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}

// stop cancels the contexts of the group and its leases, and returns the losses so far.
func (g *Group) stop() error {
	g.session.mu.Lock()
	defer g.session.mu.Unlock()
	// Check all leases first, because stopping one cancels the group with its cause.
	lost := g.lossLocked()
	for _, l := range g.leases {
		l.stop(useFinished, errReleased)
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

// endWork is called when the work has succeeded. If no lease has been lost so far, a later expiry
// or shutdown is not a loss, because the work was protected to its end. endWork then returns the
// lease with Once, if any.
func (g *Group) endWork() (once *Lease) {
	g.session.mu.Lock()
	defer g.session.mu.Unlock()
	for _, l := range g.leases {
		l.checkWallClock()
		if l.once != "" {
			l.keepUntilClose()
			once = l
		}
	}
	g.workEnded = g.lossLocked() == nil
	if !g.workEnded {
		return nil
	}
	return once
}

// EndedInTime is for work that has called [Lease.Expire], and has then ended before the deadline
// after all. That expiry no longer counts as a loss. The work must return right afterwards.
//
// Unstable: it is exported for the lkactor command, and any release may change it.
func (g *Group) EndedInTime() {
	g.session.mu.Lock()
	defer g.session.mu.Unlock()
	g.workEnded = true
}

func (g *Group) lossLocked() error {
	var losses []error
	for _, l := range g.leases {
		l.checkExpiry()
		if !g.workEnded {
			l.checkOutlasted()
		}
		// Unlike a revocation, these losses cannot have begun before the work ended.
		lost := l.state.loss()
		wasHeldUntilLost := l.state.proof == proofSettled || l.state.use == useExpired ||
			errors.Is(lost, ErrClosed) || errors.Is(lost, ErrStopped)
		if !g.workEnded || !wasHeldUntilLost {
			losses = append(losses, lost)
		}
	}
	return joinLeaseErrors(losses)
}

// clearMinHolds clears the minimum holds of the leases that were released early. A job that starts
// over would otherwise wait for the holds of its own previous attempt (N10). The session's next
// acquire waits until they are cleared.
func (g *Group) clearMinHolds() {
	s := g.session
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, l := range g.minHolds {
		req := l.queueRelease(true)
		s.cleanUpInBackground(req)
	}
}

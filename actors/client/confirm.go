package client

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"
)

// The local deadline cannot prove that a lease has lasted until its work ended. The clock may have
// stood still, as in a paused virtual machine, and a forced revocation or the restart of a service
// without a journal ends a lease at any time. So the service confirms it, in its response to the
// first request after the work: a release, the close, or the keepalive that precedes the record of
// Once. A duplicate of a release or a close gets the original's response (N3).
//
// If the service no longer has the lease, the time of that response decides. Before the local
// deadline, the lease cannot have expired after the work, so it was lost. A clock that has stood
// still only makes this test stricter. After the deadline, or without any response, an outage may
// have begun after the work, and only the local clocks remain. These include the wall clock,
// because Go's monotonic clock may not count the time in which the machine was suspended.

// confirm asks the service whether the group's leases, and those that the work has released, have
// lasted. It returns the losses, or an error if it cannot find out.
func (g *Group) confirm(ctx context.Context) (lost, err error) {
	s := g.session
	if err := s.flushCleanups(ctx); err != nil && !s.isGone() {
		return nil, err
	}
	req := s.keepAliveRequest()
	req.GetKeepAlive().Urgent = true
	r, err := s.do(ctx, req)
	if err != nil && !s.isGone() {
		return nil, err
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	for _, l := range g.leases {
		if err != nil {
			l.wasMissing(errSessionGone)
		}
		l.confirm(l.findIn(r.GetKeepAlive().GetLeases()) != nil)
	}
	return s.unreportedLosses(), nil
}

// isGone reports whether the service has said that it no longer has the session.
func (s *Session) isGone() bool { return errors.Is(s.Err(), ErrSessionNotFound) }

// settle exempts leases from confirmation, because no work has relied on them.
func (s *Session) settle(leases []*Lease) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, l := range leases {
		l.settled = true
	}
}

// Callers of the following methods must hold session.mu.

// needsConfirmation reports whether only the service can tell if the lease has lasted. A timeout is
// the client's own decision, so the service may still reveal that such a lease had ended earlier.
func (l *Lease) needsConfirmation() bool { return !l.settled && (l.lost == nil || l.timedOut) }

// checkWallClock notes whether a lease whose work ends now has expired during a suspension. The
// wall clock can also be set, so it counts only if the service does not confirm the lease. An
// embedded engine is suspended together with its clients.
func (l *Lease) checkWallClock() {
	c := l.session.client
	// A lease with Once is stopped only after the attempt to record it, long after its work.
	endedEarlier := l.ctx.Err() != nil || l.group != nil && l.group.workEnded
	if !endedEarlier && !c.embedded {
		l.overslept = l.usable() > 0 && c.wallClock().After(l.deadline.Round(0))
	}
}

// confirm applies a response that says whether the lease's session still had the lease.
func (l *Lease) confirm(held bool) {
	if !held {
		l.wasMissing(errRevokedByForce)
	}
	l.settled = true
}

// wasMissing records a loss for the given cause, unless the lease may have expired after its work.
func (l *Lease) wasMissing(cause error) {
	mayHaveLasted := !time.Now().Before(l.deadline) && !l.overslept
	if l.settled || mayHaveLasted {
		return
	}
	s := l.session
	l.settled = true
	l.missing = l.lossError(cause)
	l.lost = cmp.Or(l.lost, l.missing)
	s.unreported = append(s.unreported, l)
	if errors.Is(cause, ErrRevoked) {
		s.stopJob(l.missing)
	} else if s.running != nil {
		s.running.cancel(l.missing)
	}
	l.logLoss(cause)
}

// unconfirmed returns the leases whose work has ended and that await confirmation. closed has those
// that Close has taken from s.leases.
func (s *Session) unconfirmed(closed []*Lease) []*Lease {
	// A lease that is released has its own request.
	leases := slices.DeleteFunc(slices.Clone(closed), func(l *Lease) bool { return l.settled || l.released })
	for _, l := range s.leases {
		if l.ctx.Err() != nil && l.needsConfirmation() {
			leases = append(leases, l)
		}
	}
	for _, l := range s.cleanups {
		if l != nil && !l.settled {
			leases = append(leases, l)
		}
	}
	return leases
}

// unreportedLosses returns the losses that wasMissing has recorded, in the order of the locks.
func (s *Session) unreportedLosses() error {
	slices.SortFunc(s.unreported, func(a, b *Lease) int { return strings.Compare(a.Lock(), b.Lock()) })
	losses := make([]error, len(s.unreported))
	for i, l := range s.unreported {
		losses[i] = l.missing
	}
	return joinLeaseErrors(losses)
}

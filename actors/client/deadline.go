package client

import (
	"cmp"
	"errors"
	"time"

	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// A lease's context is canceled a margin before its deadline. The margin is a twentieth of the
// lease's duration, but at most maxMargin.
const maxMargin = 250 * time.Millisecond

// localDeadline returns the deadline of l on the local clock. The service does not expire l before
// that time, even if the service's clock runs 0.1% faster (step 4).
func localDeadline(l *pb.Lease, sent time.Time) time.Time {
	remaining := l.GetRemaining().AsDuration()
	return sent.Add(remaining - remaining/1000)
}

// Deadline returns the earliest time at which the lease can expire. A release or a forced
// revocation can end it sooner. Keepalives extend the deadline until the lease's context is
// canceled.
//
// The client uses Go's monotonic clock, which on some systems stops while the machine is suspended.
func (l *Lease) Deadline() time.Time {
	l.session.mu.Lock()
	defer l.session.mu.Unlock()
	return l.deadline
}

// nextExtensionIfBelow returns a channel that is closed when the deadline next moves, or nil if the
// lease has at least d left.
func (l *Lease) nextExtensionIfBelow(d time.Duration) <-chan struct{} {
	l.session.mu.Lock()
	defer l.session.mu.Unlock()
	if time.Until(l.deadline) >= d {
		return nil
	}
	if l.extended == nil {
		l.extended = make(chan struct{})
	}
	return l.extended
}

// Expire treats the lease as if its time were up, unless it is already lost or released. It is for
// a caller that needs longer to stop its work than [Lease.Context] allows, and so watches
// [Lease.Deadline] itself. The context's cause then says why the lease was not extended, and the
// service records an expiry. The lock stays held until its release or its deadline.
func (l *Lease) Expire() {
	l.session.mu.Lock()
	defer l.session.mu.Unlock()
	l.expire()
}

// onTimer cancels the lease's context shortly before the deadline and releases the lease at the
// deadline, unless it is kept (step 7). If the deadline has moved, it only resets the timer.
func (l *Lease) onTimer() {
	s := l.session
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.leases[l.Lock()] != l {
		return
	}
	l.checkExpiry()
	switch left := time.Until(l.deadline); {
	case l.ctx.Err() == nil:
		l.timer.Reset(left - l.margin)
	case left > 0:
		l.timer.Reset(left)
	case !l.kept:
		l.remove()
		req := l.queueRelease(false)
		s.cleanUpInBackground(req)
	}
}

// Callers of the following methods must hold session.mu.

// update applies a response that lists the lease (steps 5 and 8).
func (l *Lease) update(state *pb.Lease, sent time.Time) {
	deadline := localDeadline(state, sent)
	if deadline.After(l.deadline) && l.ctx.Err() == nil {
		l.deadline = deadline
		if l.extended != nil {
			close(l.extended)
			l.extended = nil
		}
	}
	if state.GetRevoked() {
		l.lose(ErrRevoked)
	}
}

// usable returns the time until the holder must stop.
func (l *Lease) usable() time.Duration { return time.Until(l.deadline) - l.margin }

// checkExpiry marks the lease lost if its time is up. Callers cannot rely on the timer for that,
// because it may fire late after the process has stalled.
func (l *Lease) checkExpiry() {
	if l.usable() <= 0 {
		l.expire()
	}
}

func (l *Lease) expire() {
	if l.ctx.Err() != nil {
		return
	}
	s := l.session
	// Keepalives may have resumed between the timeout and its discovery.
	cause := cmp.Or(s.describeGap(), s.keepAlive.previousGap, "it was not extended in time")
	sessionDeadline := s.keepAlive.succeeded.Add(s.ttl)
	sessionHasTime := sessionDeadline.Sub(l.deadline) > s.ttl/stallFraction
	if l.ownTTL && sessionHasTime {
		cause = "the time of ExpireAfter passed without a successful Renew"
	}
	l.timedOut = true
	l.lose(errors.New("expired: " + cause))
}

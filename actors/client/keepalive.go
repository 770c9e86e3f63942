package client

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"time"

	"github.com/leasekeeper/lkactor/actors/internal/timing"
	"github.com/leasekeeper/lkactor/actors/plumbing/transport"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// A session sends a keepalive every third of its TTL, and at least every 5 s. Each response extends
// the local deadlines of its leases, and shows which of them were revoked. A timer starts each
// keepalive, so an idle session needs no goroutine.
//
// The polls of a waiting acquire extend the session too, so they can substitute for keepalives.
//
// This file also records why keepalives were late, so that the error for an expired lease can tell
// a stalled process from an unreachable service.

const (
	maxKeepAliveInterval = 5 * time.Second
	maxKeepAlives        = 2048 // in progress, per client
	maxResends           = 128  // acquires that are being sent again, per client
	// A waiter without leases puts its keepalive off while this many are in progress.
	maxWaiterKeepAlives = maxKeepAlives / 4
	// A timer that fires more than TTL/stallFraction late shows that the process was stalled.
	stallFraction = 10
	// Below minDistance, the latency adds little to a failover, so a short TTL is no surprise.
	minDistance = 100 * time.Millisecond
)

// keepAliveState is the schedule of a session's keepalives, and what is needed to explain why they
// did not extend a lease in time.
type keepAliveState struct {
	timer     *time.Timer
	due       time.Time     // when the timer should fire, or zero while a keepalive is in progress
	succeeded time.Time     // when the last successful keepalive, or its substitute, was sent
	latency   time.Duration // of the last successful keepalive, or OpenSession

	// While acquire number queuedSeq is polling, its polls substitute for keepalives. They have put
	// the next keepalive off until excused, so the silence before then is no gap. See pollEnded.
	queuedSeq uint64
	excused   time.Time

	// These describe the time since succeeded.
	status func() (time.Duration, error) // of the call in progress, or nil
	late   time.Duration                 // the longest delay of a timer
	err    error                         // of the latest call that has failed

	// previousGap explains the latest gap between keepalives. It is kept for a TTL, because
	// "lkactor run" may ask for it only after its job has stopped.
	previousGap string
	resumed     time.Time // when that gap ended
}

func (s *Session) keepAliveInterval() time.Duration { return min(s.ttl/3, maxKeepAliveInterval) }

// SafeTTL returns the least TTL with which a job survives the failure of a member, and the measured
// latency from which that follows. Both are 0 if the service is less than 100 ms away.
//
// The TTL is 9 s plus twelve times the latency. That is cautious: it allows for a silent member, a
// new connection and a lost packet, all within the third of the TTL that "lkactor run" has for a
// keepalive.
//
// Unstable: it is exported for the lkactor command, and any release may change it.
func (c *Client) SafeTTL() (ttl, latency time.Duration) {
	latency = c.transport.Latency()
	if latency < minDistance {
		return 0, 0
	}
	latency = latency.Round(time.Millisecond)
	ttl = 3 * transport.FailoverTime(latency) // a keepalive has a third of the TTL
	return ttl.Round(time.Second), latency
}

// MaxTTL returns the longest TTL that the user's quota allows for a session. It returns
// [ErrInvalidArgument] unless the client comes from [Dial].
//
// Unstable: it is exported for the lkactor command, and any release may change it.
func (c *Client) MaxTTL(ctx context.Context) (time.Duration, error) {
	user, err := c.transport.GetUser(ctx)
	if err != nil {
		return 0, fmt.Errorf("get the user's quota: %w", err)
	}
	return user.MaxTtl.AsDuration(), nil
}

// warnIfTooFar warns, once per client, if the session's TTL is too short for the distance to the
// service.
func (s *Session) warnIfTooFar() {
	safe, latency := s.client.SafeTTL()
	if s.ttl >= safe || s.client.warnedTTL.Swap(true) {
		return
	}
	s.client.log.Warn("the TTL is too short for the latency of the lock service, so a failover can stop this job",
		"session", s.name, "ttl", s.ttl, "latency", latency, "safe_ttl", safe)
}

// latency returns how long the last successful keepalive, or OpenSession, took.
func (s *Session) latency() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.keepAlive.latency
}

// untilKeepAlive returns the delay until the next keepalive, given when the last one was sent. For
// a dialed client, it shortens the interval by a random amount of up to 10%. That spreads out the
// keepalives of sessions that started or reconnected together.
func (s *Session) untilKeepAlive(sent time.Time) time.Duration {
	interval := s.keepAliveInterval()
	if s.client.transport.Dialed() {
		interval -= rand.N(interval / 10)
	}
	return interval - time.Since(sent)
}

// scheduleKeepAlive sends the next keepalive after d. The caller must hold mu.
func (s *Session) scheduleKeepAlive(d time.Duration) {
	s.keepAlive.due = time.Now().Add(max(d, 0))
	if s.keepAlive.timer == nil {
		s.keepAlive.timer = time.AfterFunc(d, s.sendKeepAlive)
	} else {
		s.keepAlive.timer.Reset(d)
	}
}

func (s *Session) keepAliveRequest() *pb.Request {
	return &pb.Request{Op: &pb.Request_KeepAlive{KeepAlive: &pb.KeepAliveRequest{SessionId: s.id}}}
}

// newKeepAliveCall returns the call for one keepalive.
//
// A keepalive must succeed within a third of the TTL, or "lkactor run" stops its job, so the call
// tries other members in time for that. With the default TTL and a nearby service, it still waits
// for the current member for longer than an election takes.
func (s *Session) newKeepAliveCall() *transport.Call {
	interval := s.keepAliveInterval()
	c := s.client.transport.NewCall(s.ctx, s.keepAliveRequest(), min(s.retryAfter(), interval))
	c.FailOverWithin(interval)
	return c
}

// yieldToKeepAlives waits while the client cannot keep up with the sessions that it has, so that it
// opens few more. The signs are many overdue polls, and keepalives that wait to be sent.
func (c *Client) yieldToKeepAlives(ctx context.Context) {
	for len(c.resends) >= maxResends/2 {
		if c.isClosing() || !timing.Sleep(ctx, transport.MinRetryAfter) {
			return
		}
	}
	if len(c.keepAlives) < maxKeepAlives {
		return
	}
	select {
	case c.keepAlives <- struct{}{}:
		<-c.keepAlives
	case <-ctx.Done():
	case <-c.ctx.Done():
	}
}

// maxFirstPoll returns the longest time for which the first poll of an acquire is parked. If polls
// may substitute for keepalives, the first one is short. The client then learns that the request is
// queued, and can skip the next keepalive, well before that is due.
func (s *Session) maxFirstPoll() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.pollsMaySubstitute() {
		return s.pollTimeout() / 5
	}
	return s.pollTimeout()
}

// beginKeepAlive handles the timer, and reports whether the caller must send a keepalive.
func (s *Session) beginKeepAlive() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	k := &s.keepAlive
	// A timer that pollEnded resets just as it fires runs twice.
	isDue := !k.due.IsZero() && !time.Now().Before(k.due)
	if !isDue || s.ctx.Err() != nil {
		return false
	}
	// A waiter without leases leaves the remaining slots to the holders. It can afford to, because
	// its polls extend its session too.
	isWaiter := s.poll != nil && len(s.leases) == 0
	if isWaiter && len(s.client.keepAlives) >= maxWaiterKeepAlives {
		s.scheduleKeepAlive(timing.Jitter(s.retryAfter()))
		return false
	}
	k.late = max(k.late, timing.Overdue(k.due))
	k.due = time.Time{}
	return true
}

// sendKeepAlive sends one keepalive if it is due, and schedules the next. It does so even after an
// error, because the session may survive an outage and keep its position in a queue.
func (s *Session) sendKeepAlive() {
	if !s.beginKeepAlive() {
		return
	}
	select {
	case s.client.keepAlives <- struct{}{}:
		defer func() { <-s.client.keepAlives }()
	case <-s.Done():
		return
	}

	c := s.newKeepAliveCall()
	s.mu.Lock()
	s.keepAlive.status = c.Status
	s.mu.Unlock()

	if s.client.log.Enabled(s.ctx, slog.LevelWarn) {
		slow := time.AfterFunc(c.RetryAfter(), func() { s.logSlowKeepAlive(c) })
		defer slow.Stop()
	}
	r, err := c.Run(context.Background())
	s.endIfGone(c.Err())

	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ctx.Err() != nil {
		return
	}
	if err != nil {
		s.keepAliveFailed(err)
		s.scheduleKeepAlive(c.RetryAfter())
		return
	}
	s.keepAliveSucceeded(r.Sent)
	s.reconcile(r.GetKeepAlive(), r.Sent)
	s.scheduleKeepAlive(s.untilKeepAlive(r.Sent))
}

func (s *Session) logSlowKeepAlive(c *transport.Call) {
	_, err := c.Status()
	failure := cmp.Or(s.client.transport.DescribeFailure(err), "no response")
	s.client.log.Warn("a keepalive is overdue", "session", s.name, "error", failure)
}

// Callers of the following methods must hold mu.

// pollsMaySubstitute reports whether the session can do without keepalives while it is queued.
//
// A poll extends the session too (N5). A waiter without leases therefore leaves the capacity that
// is reserved for keepalives to the sessions that have a lease to lose. If its polls are longer
// than the keepalive interval, however, it needs keepalives to notice a lost grant in time.
func (s *Session) pollsMaySubstitute() bool {
	return len(s.leases) == 0 && s.pollTimeout() <= s.keepAliveInterval()
}

// pollEnded starts or stops the substitution of polls for keepalives. r is the zero Reply if the
// poll has failed. Only a request that is known to be queued qualifies, because until then the
// service may be refusing it, which extends nothing.
func (s *Session) pollEnded(r transport.Reply) {
	k := &s.keepAlive
	queued := r.GetAcquire().GetStatus() == pb.AcquireStatus_ACQUIRE_STATUS_QUEUED
	substitutes := queued && s.pollsMaySubstitute()
	hasSubstituted := k.queuedSeq == s.seq
	if !substitutes && !hasSubstituted {
		return
	}
	if r.Response != nil && r.Sent.After(k.succeeded) {
		k.succeeded = r.Sent
		k.late = 0
		k.err = nil
		k.previousGap = ""
	}

	// A grant's deadline counts from when its poll was sent, so the next keepalive does too.
	delay := max(s.untilKeepAlive(k.succeeded), 0)
	k.queuedSeq = 0
	if substitutes {
		k.queuedSeq = s.seq
		delay = s.pollTimeout() + s.retryAfter() // by then, the next poll is overdue
	}
	k.excused = time.Now().Add(delay)
	inProgress := k.due.IsZero()
	if !inProgress && s.ctx.Err() == nil {
		s.scheduleKeepAlive(delay)
	}
}

func (s *Session) keepAliveFailed(err error) {
	k := &s.keepAlive
	if k.err == nil {
		s.client.log.Warn("the service rejects keepalives", "session", s.name, "error", err)
	}
	k.err = err
	k.status = nil
}

func (s *Session) keepAliveSucceeded(sent time.Time) {
	k := &s.keepAlive
	if gap := s.describeGap(); gap != "" {
		s.client.log.Warn("keepalives have resumed after a gap", "session", s.name, "gap", gap)
		k.previousGap = gap
		k.resumed = time.Now()
	} else if time.Since(k.resumed) > s.ttl {
		k.previousGap = ""
	}
	k.succeeded = sent
	k.latency = time.Since(sent)
	// A stall between the request and its response delays the next keepalive too. An earlier stall
	// does not, so the latency is the limit.
	callLate, _ := k.status()
	k.late = min(callLate, k.latency)
	k.status = nil
	k.err = nil
}

// describeGap says when the last keepalive succeeded and why none has since. It returns "" if the
// next one is not late.
func (s *Session) describeGap() string {
	k := &s.keepAlive
	silence := time.Since(k.succeeded)
	tolerance := min(s.retryAfter(), s.ttl/stallFraction)
	if silence <= s.keepAliveInterval()+tolerance || time.Since(k.excused) <= tolerance {
		return ""
	}

	late := max(k.late, timing.Overdue(k.due))
	err := k.err
	if k.status != nil {
		callLate, callErr := k.status()
		late = max(late, callLate)
		if callErr != nil {
			err = callErr
		}
	}

	text := fmt.Sprintf("the last keepalive succeeded at %s, %v earlier",
		k.succeeded.Format("15:04:05.000 MST"), silence.Round(time.Millisecond))
	failure := s.client.transport.DescribeFailure(err)
	if late > s.ttl/stallFraction {
		text += fmt.Sprintf("; this process was stalled for at least %v", late.Round(time.Millisecond))
		if failure == "" {
			return text
		}
	}
	return fmt.Sprintf("%s; the later ones failed: %s", text, cmp.Or(failure, "no response"))
}

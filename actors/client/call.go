package client

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/leasekeeper/lkactor/sequencer/pb"
	"github.com/leasekeeper/lkactor/sequencer/request"
)

const (
	// An attempt without a response is retried after TTL/8, clamped to this range.
	minRetryAfter = 250 * time.Millisecond
	maxRetryAfter = 2 * time.Second
	// If the service has been slow, an attempt gets up to maxPatience more.
	maxPatience = 6 * time.Second
	// A failed attempt is retried after a backoff that doubles within this range.
	minBackoff = 5 * time.Millisecond
	maxBackoff = 250 * time.Millisecond
	// These limit the pause that an overloaded service can ask for, and how often it is doubled.
	maxOverloadPause     = time.Minute
	maxOverloadDoublings = 3
	// After this many refusals, the client tries another member, which may have CPU to spare.
	refusalsPerMember = 3
	// Each retry is abandoned after maxOverlap retry intervals, which limits how many are in
	// flight.
	maxOverlap = 8
	// writeTimeout limits an attempt to Write or Delete.
	writeTimeout = 10 * time.Second
	// rejectionGrace is how long a call is retried while the endpoints reject the client.
	rejectionGrace = 15 * time.Second
)

// A reply is a response together with the send time of the attempt that it answers.
type reply struct {
	*pb.Response
	sent time.Time
}

// A call retries one request until it gets a response (step 1).
//
// A slow attempt is left running when the next one starts, because the service may only be slow,
// and the first response wins. The first attempt runs on the caller's goroutine and retries run on
// the timer's, so the common case starts no goroutine:
//
//	caller:  attempt 1 ------------------------------------------x canceled, run returns
//	timer:   |-- retryAfter --| attempt 2 --x fails              |
//	timer:                                  |- backoff -| attempt 3 --> response
type call struct {
	client     *Client
	req        *pb.Request
	retryAfter time.Duration
	ctx        context.Context // canceling it ends the call and all its attempts
	cancel     context.CancelFunc
	pending    atomic.Pointer[conn] // over which a keepalive awaits its response, or nil

	mu       sync.Mutex
	timer    *time.Timer   // starts the next attempt
	due      time.Time     // when the timer should fire, or zero if it is not running
	late     time.Duration // the longest delay of the timer so far
	attempts int
	refusals int       // by an overloaded service
	waiting  time.Time // when the latest attempt was sent, or zero once it has a response
	conn     *conn     // of the latest attempt, for a dialed client
	rejected time.Time // when the endpoints first rejected the client, or zero
	lastErr  error     // why an earlier attempt failed
	reply    reply
	err      error
}

// newCall returns a call that the caller must run. owner is the context of its session or client.
// Canceling owner aborts the call with the same cause.
func (c *Client) newCall(owner context.Context, req *pb.Request, retryAfter time.Duration) *call {
	ctx, cancel := context.WithCancel(owner)
	if !idempotent(req) {
		retryAfter = writeTimeout
	}
	return &call{
		client:     c,
		req:        req,
		retryAfter: retryAfter,
		ctx:        ctx,
		cancel:     cancel,
	}
}

// run returns the first response, or an error if the request was rejected or ctx is done.
func (c *call) run(ctx context.Context) (reply, error) {
	defer c.cancel()
	if ctx.Err() != nil {
		c.cancel()
	} else if ctx.Done() != nil {
		stop := context.AfterFunc(ctx, c.cancel)
		defer stop()
	}
	c.attempt()
	<-c.ctx.Done()

	c.mu.Lock()
	defer c.mu.Unlock()
	if c.timer != nil {
		c.timer.Stop()
	}
	if c.reply.Response != nil || c.err != nil {
		return c.reply, c.err
	}
	return reply{}, c.canceledError(ctx)
}

// canceledError returns the error of a call that was canceled, by ctx or by its owner, before it
// had a result. The caller must hold mu.
func (c *call) canceledError(ctx context.Context) error {
	err := context.Cause(c.ctx)
	if ctx.Err() != nil {
		err = contextError(ctx)
	}
	if !c.waiting.IsZero() && !idempotent(c.req) {
		return fmt.Errorf("%w: %w", ErrOutcomeUnknown, err)
	}
	if isClientRejected(c.lastErr) || isOverload(c.lastErr) || retryAfterOf(c.lastErr) > 0 {
		return fmt.Errorf("%w (last attempt: %w)", err, rpcError(c.lastErr))
	}
	if failure := c.client.describeFailure(c.lastErr); failure != "" && c.attempts > 0 {
		return fmt.Errorf("%w (last attempt: %s)", err, failure)
	}
	return err
}

// describeFailure says why a call has no response yet, given the error of its last attempt. The
// result is empty if nothing is known.
func (c *Client) describeFailure(lastErr error) string {
	if c.network != nil {
		if outage := c.network.outage(); outage != "" {
			return outage
		}
	}
	if lastErr != nil {
		return lastErr.Error()
	}
	return ""
}

// status returns how late the call's timer has been at most, and why its last attempt failed.
func (c *call) status() (late time.Duration, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return max(c.late, overdue(c.due)), c.lastErr
}

// overdue returns how long ago a timer should have fired, or 0 if due is zero or in the future.
func overdue(due time.Time) time.Duration {
	if due.IsZero() {
		return 0
	}
	return max(0, time.Since(due))
}

// retryNow starts another attempt immediately. Unlike a retry after a timeout, it does not cause a
// failover to another endpoint.
func (c *call) retryNow() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.retryNowLocked()
}

// retryIfReplaced is like retryNow, if the latest attempt used a conn that has been closed since.
func (c *call) retryIfReplaced() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.conn.closed.Err() != nil {
		c.retryNowLocked()
	}
}

func (c *call) retryNowLocked() {
	if !c.waiting.IsZero() && c.ctx.Err() == nil {
		c.waiting = time.Time{}
		c.schedule(0)
	}
}

// attempt sends the request once. It either ends the call or leaves the timer running for the next
// attempt.
func (c *call) attempt() {
	n := c.begin()
	if n == 0 {
		return
	}
	resp, sent, err := c.send(n)
	if rejection := resp.GetError(); rejection != nil {
		err = rejection
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ctx.Err() != nil {
		return
	}
	latest := n == c.attempts
	if err == nil {
		// When a retry arrives, the service answers the earlier, parked attempt with QUEUED (A2).
		// Ignore that response: the caller would poll again, and the new poll would displace the
		// parked retry in the same way. The exception is a first poll with a shortened timeout,
		// which the caller sends only once.
		queued := resp.GetAcquire().GetStatus() == pb.AcquireStatus_ACQUIRE_STATUS_QUEUED
		shortened := c.req.GetAcquire().GetPollTimeout() != nil
		if latest || !queued || shortened {
			c.reply = reply{resp, sent}
			c.cancel()
		}
		return
	}

	c.err = c.finalError(err)
	if c.err != nil {
		c.cancel()
	} else if latest {
		c.waiting = time.Time{}
		c.lastErr = err
		c.retryLater(n, err)
	}
}

// retryLater schedules the next attempt after attempt n has failed. The caller must hold mu.
func (c *call) retryLater(n int, err error) {
	least := min(retryAfterOf(err), maxOverloadPause)
	if least <= 0 {
		c.schedule(min(backoff(n), c.retryAfter))
		return
	}
	// A refusal costs an overloaded service about as much as a keepalive, so the pause doubles.
	c.refusals++
	c.schedule(jitter(least << min(c.refusals, maxOverloadDoublings)))
	if c.conn != nil && c.refusals%refusalsPerMember == 0 {
		c.client.network.slow(c.conn, time.Now())
	}
}

// begin returns the number of a new attempt, or 0 if the call is over.
func (c *call) begin() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ctx.Err() != nil {
		return 0
	}
	c.late = max(c.late, overdue(c.due))
	c.due = time.Time{}
	timedOut := !c.waiting.IsZero() // the previous attempt still has no response
	if timedOut {
		if c.conn != nil {
			c.client.network.slow(c.conn, c.waiting)
		}
		if !idempotent(c.req) {
			c.err = fmt.Errorf("%w: no response within %v", ErrOutcomeUnknown, writeTimeout)
			c.cancel()
			return 0
		}
	}
	c.waiting = time.Time{}
	c.attempts++
	return c.attempts
}

// send makes attempt n and schedules the next. The timer does not run while the client reconnects,
// so attempts do not pile up during an outage.
func (c *call) send(n int) (resp *pb.Response, sent time.Time, err error) {
	ctx := c.ctx
	network := c.client.network
	var conn *conn
	if network != nil {
		conn, err = c.awaitConn(ctx, n)
		if err != nil {
			return nil, sent, err
		}
	}

	timeout := c.attemptTimeout()
	c.mu.Lock()
	err = ctx.Err()
	if err == nil {
		sent = time.Now()
		c.conn = conn
		c.waiting = sent
		c.schedule(timeout)
	}
	c.mu.Unlock()
	if err != nil {
		return nil, sent, err
	}

	if n > 1 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, max(maxOverlap*c.retryAfter, 2*timeout))
		defer cancel()
	}
	if network != nil && c.req.GetKeepAlive() != nil {
		// Resend the keepalive as soon as a search replaces this conn.
		stop := context.AfterFunc(conn.closed, c.retryIfReplaced)
		defer stop()
		c.pending.Store(conn)
		defer c.pending.CompareAndSwap(conn, nil)
	}
	if network != nil {
		resp, err = network.roundTrip(ctx, conn, c.req)
	} else {
		resp, err = c.client.transport.RoundTrip(ctx, c.req)
	}
	return resp, sent, err
}

// attemptTimeout returns how long the next attempt may go without a response before it is retried.
func (c *call) attemptTimeout() time.Duration {
	network := c.client.network
	if network == nil || !idempotent(c.req) {
		return c.retryAfter
	}
	limit := maxPatience
	if c.req.GetKeepAlive() != nil {
		limit = c.retryAfter / 4 // the session needs time for another member
	}
	return c.retryAfter + min(network.patience(), limit)
}

// awaitConn returns the conn for attempt n of a dialed client.
func (c *call) awaitConn(ctx context.Context, n int) (*conn, error) {
	network := c.client.network
	switch {
	case c.req.GetKeepAlive() == nil:
		// A request that cannot be retried must not go to an endpoint that may be dead.
		return network.await(ctx, !idempotent(c.req))
	case n == 1:
		return network.conn(), nil
	}

	// A keepalive is not repeated while the member is still working on it. Over HTTP/1.1 that would
	// even take another connection.
	for {
		brief, cancel := context.WithTimeout(ctx, c.retryAfter/2)
		conn, err := network.await(brief, false)
		searching := brief.Err() != nil && ctx.Err() == nil
		cancel()
		if !searching {
			return conn, err
		}
		if current := network.conn(); current != c.pending.Load() {
			return current, nil
		}
	}
}

// schedule starts the next attempt after d. The caller must hold mu.
func (c *call) schedule(d time.Duration) {
	c.due = time.Now().Add(d)
	if c.timer == nil {
		c.timer = time.AfterFunc(d, c.attempt)
	} else {
		c.timer.Reset(d)
	}
}

// finalError returns the error with which a failed attempt ends the call, or nil to retry. The
// caller must hold mu.
func (c *call) finalError(err error) error {
	detail, isRejection := errors.AsType[*pb.Error](err)
	reason := detail.GetReason()
	embedded := c.client.network == nil

	// Another server can take over from one that has stopped, but an embedded engine cannot.
	serverStopped := reason == pb.Reason_REASON_STOPPED && !embedded
	if !isRejection || reason == pb.Reason_REASON_OUTCOME_UNKNOWN || serverStopped {
		if idempotent(c.req) {
			return nil
		}
		return fmt.Errorf("%w: %w", ErrOutcomeUnknown, err)
	}
	if reason == pb.Reason_REASON_STOPPED && !idempotent(c.req) {
		return fmt.Errorf("%w: %w", ErrOutcomeUnknown, rejectedError{detail})
	}

	if reason == pb.Reason_REASON_NOT_LOGGED || isOverload(err) {
		return nil
	}
	if isClientRejected(err) && !embedded {
		// The rejection may be temporary, because credentials are rotating or a proxy is reloading.
		if c.rejected.IsZero() {
			c.rejected = time.Now()
		}
		if time.Since(c.rejected) < rejectionGrace {
			return nil
		}
	}
	return rejectedError{detail}
}

// idempotent reports whether req may be repeated after an unknown outcome (N12).
func idempotent(req *pb.Request) bool {
	return !request.Is(req, request.NotIdempotent)
}

// backoff returns a jittered delay to follow the nth failure, counting from 1.
func backoff(n int) time.Duration {
	d := minBackoff
	for ; n > 1 && d < maxBackoff; n-- {
		d = min(2*d, maxBackoff)
	}
	return jitter(d)
}

// jitter returns a random duration between d/2 and d.
func jitter(d time.Duration) time.Duration { return d/2 + rand.N(d/2) }

// sleep reports whether d elapsed before ctx was done.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}

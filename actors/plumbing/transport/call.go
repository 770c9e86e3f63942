package transport

import (
	"context"
	"fmt"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/leasekeeper/lkactor/actors/internal/timing"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// The usual range of the time after which an attempt without a response is retried.
const (
	MinRetryAfter = 250 * time.Millisecond
	MaxRetryAfter = 2 * time.Second
)

const (
	// attemptTimeout limits an attempt on a route, and a dial. It is generous, because a busy member
	// accepts connections in order, so a new one would only be served later.
	attemptTimeout = 20 * time.Second
	// A retry over a RoundTripper, as for an embedded engine, is abandoned after maxOverlap retry
	// intervals, which limits how many are in flight.
	maxOverlap = 8
	// writeTimeout is how long a member may be silent during a request that cannot be repeated.
	writeTimeout = 10 * time.Second
)

// A Reply is a response together with the send time of the attempt that it answers.
type Reply struct {
	*pb.Response
	Sent time.Time
}

// A Call retries one request until it gets a response, because any request or response may be lost.
// This file schedules the attempts; retry.go decides what follows a failed one, and race.go where
// each one goes.
//
// A slow attempt is left running when the next one starts, because the service may only be slow,
// and the first response wins. The first attempt runs on the caller's goroutine and retries run on
// the timer's, so the common case starts no goroutine:
//
//	caller:  attempt 1 ------------------------------------------x canceled, Run returns
//	timer:   |-- retryAfter --| attempt 2 --x fails              |
//	timer:                                  |- backoff -| attempt 3 --> response
//
// Only the first attempt may be parked. A retry must be answered immediately, or a healthy service
// would look silent again.
//
// An [Engine] in memory always responds, so a call gets its timer and its context only if the first
// attempt fails. Those two would take a tenth of a job's time.
type Call struct {
	// Parked is how long the service may park the request. It may be set before Run.
	Parked time.Duration
	// Resends, if set before Run, is a semaphore that limits how many calls are retrying. A call
	// takes a slot for its second attempt and keeps it until Run returns, so that attempts on a
	// silent member cannot keep it from trying the next. Without a free slot, it puts the retry
	// off.
	Resends chan struct{}
	// OnRetryAfter, if set before Run, receives each error with which an overloaded service asks the
	// call to retry later. It is called only during Run, with mu held, and must return promptly.
	OnRetryAfter func(error)

	client *Client
	req    *pb.Request
	owner  context.Context
	ctx    context.Context // set by Run; canceling it ends the call and all its attempts
	cancel context.CancelFunc

	// These may be changed before Run.
	retryAfter     time.Duration
	rejectionGrace time.Duration

	mu       sync.Mutex
	timer    *time.Timer   // starts the next attempt
	due      time.Time     // when the timer should fire, or zero if it is not running
	late     time.Duration // the longest delay of the timer so far
	attempts int
	refusals int       // by an overloaded service
	hasSlot  bool      // in Resends
	waiting  bool      // the latest attempt has been sent and has no response
	race     *race     // nil unless the client is dialed and req is idempotent
	rejected time.Time // when the endpoints first rejected the client, or zero
	lastErr  error     // why an earlier attempt failed
	reply    Reply
	err      error
}

// NewCall returns a call that the caller must run. It retries an attempt that has had no response
// for retryAfter. Canceling owner aborts the call with the same cause.
func (c *Client) NewCall(owner context.Context, req *pb.Request, retryAfter time.Duration) *Call {
	call := &Call{client: c, req: req, owner: owner, retryAfter: retryAfter, rejectionGrace: rejectionGrace}
	if !idempotent(req) {
		call.retryAfter = writeTimeout
	} else if c.network != nil {
		call.race = c.network.newRace()
	}
	return call
}

// FailOverWithin plans the attempts so that the call can get past a failed member within d. It must
// be called before Run.
//
// The call waits on the current route for d, less the time that two further routes need (see race).
// With a shorter wait, a fleet would needlessly dial the other members during each election. A
// [RoundTripper] may lose requests, so a call over one keeps its retry interval.
func (c *Call) FailOverWithin(d time.Duration) {
	if c.race == nil {
		return
	}
	c.race.abandoned = 0 // there is time for the routes in their best order
	c.retryAfter = max(c.retryAfter, d-2*c.race.step)
	// The two routes share what is left, because a busy start can inflate the latency.
	c.race.step = max(retransmitTimeout, (d-c.retryAfter)/2)
}

// RetryAfter returns how long the first attempt runs alone, unless it is parked.
func (c *Call) RetryAfter() time.Duration { return c.retryAfter }

// Err returns the error with which the attempts have ended the call, such as a rejection. Unlike
// the error of Run, it is nil for a call that was canceled. It must be called after Run has
// returned.
func (c *Call) Err() error { return c.err }

// Run returns the first response, or an error if the request was rejected or ctx is done.
func (c *Call) Run(ctx context.Context) (Reply, error) {
	began := time.Now()
	var failure error
	// A parked watch needs the call's context, whose end tells the engine to forget it.
	isPlain := idempotent(c.req) && c.req.GetListEvents() == nil
	if e := c.client.Engine; e != nil && isPlain && ctx.Err() == nil && c.owner.Err() == nil {
		resp, err := e.RoundTripUntil(ctx, c.owner.Done(), c.req)
		if failure = failureOf(resp, err); failure == nil {
			return Reply{resp, began}, nil
		}
	}

	c.ctx, c.cancel = context.WithCancel(c.owner)
	defer c.cancel()
	if ctx.Err() != nil {
		c.cancel()
	} else if ctx.Done() != nil {
		stop := context.AfterFunc(ctx, c.cancel)
		defer stop()
	}
	if failure != nil {
		c.finish(c.begin(), Reply{}, failure)
	} else {
		c.attempt()
	}
	<-c.ctx.Done()

	c.mu.Lock()
	defer c.mu.Unlock()
	if c.timer != nil {
		c.timer.Stop()
	}
	if c.hasSlot {
		<-c.Resends
	}
	if c.reply.Response != nil || c.err != nil {
		return c.reply, c.err
	}
	if c.race != nil && c.Parked == 0 && c.attempts > 0 {
		c.client.network.reportAbandoned(began, c.race.abandoned)
	}
	return Reply{}, c.canceledError(ctx)
}

// canceledError returns the error of a call that was canceled, by ctx or by its owner, before it
// had a result. The caller must hold mu.
func (c *Call) canceledError(ctx context.Context) error {
	err := context.Cause(c.ctx)
	if ctx.Err() != nil {
		err = timing.ContextError(ctx)
	}
	if c.waiting && !idempotent(c.req) {
		return fmt.Errorf("%w: %w", ErrOutcomeUnknown, err)
	}
	if c.isRejected(c.lastErr) || isRefusal(c.lastErr) {
		return fmt.Errorf("%w (last attempt: %w)", err, rpcError(c.lastErr))
	}
	if failure := c.client.DescribeFailure(c.lastErr); failure != "" && c.attempts > 0 {
		return fmt.Errorf("%w (last attempt: %s)", err, failure)
	}
	return err
}

// DescribeFailure says why a call has no response yet, given the error of its last attempt. The
// result is empty if nothing is known.
func (c *Client) DescribeFailure(lastErr error) string {
	if c.network != nil {
		if outage := c.network.outage(); outage != "" {
			return outage
		}
	}
	if lastErr != nil {
		return printable(lastErr.Error())
	}
	return ""
}

// Status returns how late the call's timer has been at most, and why its last attempt failed.
func (c *Call) Status() (late time.Duration, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return max(c.late, timing.Overdue(c.due)), c.lastErr
}

// RetryNow starts another attempt immediately. Unlike a retry after a timeout, it stays with the
// same member.
func (c *Call) RetryNow() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.waiting || c.ctx.Err() != nil {
		return
	}
	c.waiting = false
	if c.race != nil {
		c.race.repeat = true
	}
	c.schedule(0)
}

// attempt sends the request once. It either ends the call or leaves the timer running for the next
// attempt.
func (c *Call) attempt() {
	if n := c.begin(); n > 0 {
		r, err := c.send(n)
		c.finish(n, r, err)
	}
}

// finish handles the result of attempt n.
func (c *Call) finish(n int, r Reply, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ctx.Err() != nil {
		return
	}
	if err == nil {
		c.reply = r
		c.cancel()
		return
	}

	latest := n == c.attempts
	c.err = c.finalError(err, latest)
	if c.err != nil {
		c.cancel()
	} else if latest {
		c.waiting = false
		c.lastErr = err
		c.retryLater(n, err)
	}
}

// begin returns the number of a new attempt, or 0 if the call is over or no attempt is due.
func (c *Call) begin() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ctx.Err() != nil {
		return 0
	}
	// A timer that is reset just as it fires runs twice. Only one of the two may make an attempt,
	// because the service does not deduplicate writes (N12).
	isDue := !c.due.IsZero() && !time.Now().Before(c.due)
	if c.attempts > 0 && !isDue {
		return 0
	}
	c.late = max(c.late, timing.Overdue(c.due))
	c.due = time.Time{}
	if c.waiting && !idempotent(c.req) {
		c.err = fmt.Errorf("%w: no response within %v", ErrOutcomeUnknown, writeTimeout)
		c.cancel()
		return 0
	}
	if c.attempts > 0 && !c.mayResend() {
		// Waiting for a slot would take a goroutine for each of thousands of calls.
		c.schedule(timing.Jitter(c.retryAfter))
		return 0
	}
	c.waiting = false
	c.attempts++
	return c.attempts
}

// mayResend takes a slot in Resends if the call needs one, and reports whether it may make another
// attempt. It never blocks. The caller must hold mu.
func (c *Call) mayResend() bool {
	if c.Resends == nil || c.hasSlot {
		return true
	}
	select {
	case c.Resends <- struct{}{}:
		c.hasSlot = true
		return true
	default:
		return false
	}
}

// send makes attempt n and schedules the next.
func (c *Call) send(n int) (Reply, error) {
	req, parked := c.req, c.Parked
	if n > 1 {
		req, parked = withoutParking(req), 0
	}
	switch {
	case c.race != nil:
		return c.sendOnNextRoute(req, parked)
	case c.client.network != nil:
		return c.sendOnVerifiedConn()
	}

	ctx := c.ctx
	if n > 1 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, maxOverlap*c.retryAfter)
		defer cancel()
	}
	if err := c.startWaiting(c.retryAfter + parked); err != nil {
		return Reply{}, err
	}
	return sendOnce(ctx, c.client.direct, req)
}

func (c *Call) sendOnNextRoute(req *pb.Request, parked time.Duration) (r Reply, err error) {
	c.mu.Lock()
	route, wait := c.race.next(c.retryAfter + parked)
	c.mu.Unlock()

	if err = c.startWaiting(wait); err == nil {
		ctx, cancel := context.WithTimeout(c.ctx, attemptTimeout+parked)
		defer cancel()
		r, err = c.client.network.try(ctx, route, req)
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	c.race.finish(route, err)
	return r, err
}

func (c *Call) sendOnVerifiedConn() (Reply, error) {
	conn, err := c.client.verifiedConn(c.ctx)
	if err == nil {
		err = c.startWaiting(c.retryAfter)
	}
	if err != nil {
		return Reply{}, err
	}
	r, err := sendOnce(c.ctx, conn, c.req)
	if c.ctx.Err() == nil {
		c.client.network.report(conn, r.Sent, err)
	}
	return r, err
}

// startWaiting notes that an attempt is about to be sent, and schedules the next one after d. It
// fails if the call is over.
func (c *Call) startWaiting(d time.Duration) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := c.ctx.Err(); err != nil {
		return err
	}
	c.waiting = true
	c.schedule(d)
	return nil
}

// sendOnce makes one attempt, and returns a rejection as an error.
func sendOnce(ctx context.Context, t RoundTripper, req *pb.Request) (Reply, error) {
	if err := ctx.Err(); err != nil {
		return Reply{}, notSentError{err}
	}
	sent := time.Now()
	resp, err := t.RoundTrip(ctx, req)
	return Reply{resp, sent}, failureOf(resp, err)
}

// failureOf returns the rejection in resp, or else err.
func failureOf(resp *pb.Response, err error) error {
	if rejection := resp.GetError(); rejection != nil {
		return rejection
	}
	return err
}

// withoutParking returns a request like req that a healthy service answers at once.
func withoutParking(req *pb.Request) *pb.Request {
	switch {
	case req.GetAcquire() != nil:
		req = proto.CloneOf(req)
		req.GetAcquire().PollTimeout = durationpb.New(0)
	case req.GetListEvents().GetPollTimeout() != nil:
		req = proto.CloneOf(req)
		req.GetListEvents().PollTimeout = nil
	}
	return req
}

// schedule starts the next attempt after d. The caller must hold mu.
func (c *Call) schedule(d time.Duration) {
	c.due = time.Now().Add(d)
	if c.timer == nil {
		c.timer = time.AfterFunc(d, c.attempt)
	} else {
		c.timer.Reset(d)
	}
}

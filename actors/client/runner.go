package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/leasekeeper/lkactor/actors/internal/timing"
)

const (
	// The range of a deadlock victim's backoff, before jitter.
	minVictimBackoff = 40 * time.Millisecond
	maxVictimBackoff = 5 * time.Second
	// manyAborts is the number of aborts in a row at which a deadlock victim logs a warning.
	manyAborts = 10
	// startOverDelay is the pause after a job has lost its session or a lease while waiting.
	startOverDelay = 100 * time.Millisecond
	// maxSlowAttempts is how many attempts in a row may fail because the service responds too late.
	maxSlowAttempts = 3
)

// A runner is the state of one call of [Client.Run]:
//
//	    ┌── victim, or expired ──┐
//	    ▼                        │
//	─▶ open a session ─▶ acquire the locks ─▶ work ─▶ record Once ─▶ close the session
//	    ▲  (unless it has one)                 │
//	    └───────────────── victim ─────────────┘
//
// A victim keeps its session and so its age, which means that newer jobs cannot starve it.
type runner struct {
	client *Client
	job    Job // with its defaults, and its locks in name order
	work   func(context.Context, *Group) error

	ticket  ticket
	session *Session // nil until the first one is open
	aborts  int
	result  Result
}

func newRunner(c *Client, job Job, work func(context.Context, *Group) error) (*runner, error) {
	locks, err := inNameOrder(job.Locks)
	if err != nil {
		return nil, err
	}
	job.Locks = locks
	job.Name = cmp.Or(job.Name, filepath.Base(os.Args[0]))
	job.Logger = cmp.Or(job.Logger, c.log)
	return &runner{client: c, job: job, work: work, ticket: c.backlog.newTicket()}, nil
}

func (r *runner) run(ctx context.Context) (err error) {
	defer func() { err = joinLoss(err, r.closeSession()) }()

	var interruption error // the deadlock that has left the work unfinished
	for {
		endSpan := traceWait(ctx, &r.job)
		g, err := r.begin(ctx)
		endSpan(err)
		if errors.Is(err, errDone) {
			r.result.Skipped = true
			return nil
		}
		if err != nil {
			return afterInterruption(interruption, err)
		}

		r.result.Started = true
		victim, err := r.perform(g)
		if !victim {
			return err
		}
		interruption = context.Cause(g.ctx)
		if ctx.Err() != nil {
			return fmt.Errorf("%w (last attempt: %w)", timing.ContextError(ctx), err)
		}
		g.clearMinHolds() // or the next attempt would wait for them
		g.abandonInBackground()
		r.pauseAsVictim(ctx, err)
	}
}

// begin returns a group with all the job's leases, starting over as often as necessary. The caller
// must pass the group to perform.
func (r *runner) begin(ctx context.Context) (*Group, error) {
	waitCtx := ctx
	if r.job.Wait != 0 {
		var cancel context.CancelFunc
		waitCtx, cancel = context.WithTimeout(ctx, r.job.Wait)
		defer cancel()
	}

	w := r.client.newWait(r.job.Name, cmp.Or(r.job.TTL, defaultSessionTTL))
	slowAttempts := 0
	for {
		g, err := r.attempt(ctx, waitCtx, w)
		if err == nil {
			w.succeeded(g.Leases())
			return g, nil
		}
		// The cause of ctx may be the loss or deadlock of an enclosing job, so check that first.
		if waitCtx.Err() != nil {
			return nil, w.blame(err)
		}
		if errors.Is(err, ErrDeadlock) {
			r.pauseAsVictim(waitCtx, err)
			if failure, ok := errors.AsType[*AcquireError](err); ok {
				w.busy(failure.Lock, failure.Response) // a victim's request may never be seen in its queue
			}
			continue
		}
		if !isExpiry(err) {
			return nil, err
		}

		slowAttempts++
		if tooSlow := r.checkLatency(); tooSlow == nil {
			slowAttempts = 0
		} else if slowAttempts == maxSlowAttempts {
			return nil, tooSlow
		}
		r.pause(waitCtx, startOverDelay)
	}
}

// checkLatency returns an error if the service responds too slowly to extend the job's leases.
func (r *runner) checkLatency() error {
	latency := r.session.latency()
	tooShort := func(setting string, d time.Duration) error {
		return fmt.Errorf("%w: the service takes %v to respond, so leases of %v expire before they can be used; raise %s",
			context.DeadlineExceeded, latency.Round(time.Millisecond), d, setting)
	}
	for _, c := range r.job.Locks {
		if c.expireAfter > 0 && latency > c.expireAfter/2 {
			return tooShort("ExpireAfter", c.expireAfter)
		}
	}
	if latency > r.session.ttl/2 {
		return tooShort("the TTL", r.session.ttl)
	}
	return nil
}

// isExpiry reports whether err is the loss of a lease or session that was not meant to stop the
// job.
func isExpiry(err error) bool {
	lost := errors.Is(err, ErrLeaseLost) || errors.Is(err, ErrSessionNotFound)
	return lost && !errors.Is(err, ErrRevoked)
}

// attempt tries once to acquire the job's locks. ctx is for the work, and waitCtx limits this call.
func (r *runner) attempt(ctx, waitCtx context.Context, w *wait) (*Group, error) {
	if waitCtx.Err() != nil {
		return nil, timing.ContextError(waitCtx)
	}
	if err := r.ensureSession(waitCtx, w); err != nil {
		return nil, err
	}
	r.result.Attempts++
	g := r.session.newGroup(ctx)
	if err := r.session.enter(g); err != nil {
		g.cancel(err)
		return nil, err
	}
	err := r.acquire(waitCtx, g, w)
	if err == nil {
		err = g.awaitMargin(waitCtx)
	}
	if err != nil {
		g.abandonInBackground()
		r.session.leave()
		return nil, err
	}
	return g, nil
}

// acquire adds the job's locks to the empty group g, with one request (N15).
func (r *runner) acquire(ctx context.Context, g *Group, w *wait) error {
	if len(r.job.Locks) == 0 {
		return nil
	}
	// The backlog counts the request at the lock where it was last seen. Until a poll returns, that is
	// its first lock. Counting it at a pool would hold back jobs that could run while that is idle.
	b := r.client.backlog
	counted := firstLock(r.job.Locks)
	b.beginRequest(counted, r.ticket)
	defer func() { b.endRequest(counted, r.ticket) }()
	recount := func(lock string) {
		if lock != counted {
			b.beginRequest(lock, r.ticket)
			b.endRequest(counted, r.ticket)
			counted = lock
		}
	}
	a := &acquisition{claims: r.job.Locks, wait: w, onQueue: recount}
	// Otherwise a whole burst could enter the service before the first poll reveals the crowded lock.
	a.prompt = a.isSet() && b.isNear()
	_, err := g.acquire(ctx, a)
	return err
}

// needsQueue reports whether c has an option that acts on the service's queue, so that its job must
// not wait in the backlog.
func needsQueue(c Claim) bool { return c.mayRefuse() || c.hasLatest }

// ensureSession opens a session if the job has none, or if the service has ended it.
func (r *runner) ensureSession(ctx context.Context, w *wait) error {
	if r.session != nil && !errors.Is(r.session.Err(), ErrSessionNotFound) {
		return nil
	}
	e := &entrant{ticket: r.ticket, log: r.job.Logger}
	// A nested job may be waiting for its own caller, which only the service can reveal.
	if !slices.ContainsFunc(r.job.Locks, needsQueue) && !isNested(ctx) {
		e.claims = r.job.Locks
	}
	options := sessionOptions{ttl: r.job.TTL, metadata: r.job.Metadata}
	start := time.Now()
	s, err := r.client.open(ctx, options.request(r.job.Name), e)
	if e.lock != "" && !r.client.backlog.inOutage() {
		w.busy(e.lock, nil)
	}
	r.result.Waited += time.Since(start)
	if err != nil {
		return err
	}
	_ = r.closeSession() // it has already ended
	r.session = s
	return nil
}

// closeSession passes the locks on. Unlike a release, it can discover a forced revocation, which it
// returns.
func (r *runner) closeSession() (lost error) {
	if r.session == nil {
		return nil
	}
	r.result.CloseErr = r.session.Close()
	r.result.Waited += r.session.totalWait()
	if r.result.Started && !r.result.Skipped && errors.Is(r.result.CloseErr, ErrLeaseLost) {
		return r.result.CloseErr
	}
	return nil
}

// perform calls the work, and records its success. It reports whether the work has failed as a
// deadlock victim. The leases of g are stopped afterwards, but still held.
func (r *runner) perform(g *Group) (victim bool, err error) {
	defer r.session.leave()
	defer func() { err = joinLoss(err, g.stop()) }()

	// Only the work's own error counts. Work that returns nil is complete, and is never repeated.
	if err := r.work(g.ctx, g); err != nil {
		return errors.Is(context.Cause(g.ctx), ErrDeadlock), err
	}
	return false, r.record(g)
}

// record records the value of [Once], if the job has one and has lost no lease.
func (r *runner) record(g *Group) error {
	interrupted := g.ctx.Err() != nil
	leases := g.Leases()
	i := slices.IndexFunc(leases, func(l *Lease) bool { return l.once != "" })
	if i >= 0 {
		leases[i].keepUntilClose() // before the check, because the process may stall right after it
	}
	intact := g.endWork()
	switch {
	case !intact || i < 0:
		return nil
	case interrupted:
		// Work that shuts down gracefully often reports success without being complete.
		return notRecorded(leases[i].once, errors.New("it had been told to stop, and may be incomplete"))
	}
	return leases[i].MarkDone()
}

// pauseAsVictim waits after a deadlock, for longer each time.
//
// If thousands of victims return faster than the queues drain, most of them become victims again,
// so the delay must be able to grow to seconds. It grows with the square of the aborts, because
// doubling would leave the last victims asleep long after the queues have emptied.
func (r *runner) pauseAsVictim(ctx context.Context, err error) {
	r.aborts++
	if r.aborts == manyAborts {
		r.job.Logger.Warn("a job has been a deadlock victim many times in a row; run fewer jobs at once, "+
			"with a count in the scheduler or a semaphore among the locks taken first",
			"session", r.job.Name, "aborts", r.aborts, "error", err)
	}
	n := min(r.aborts, 1000) // avoids an overflow
	r.pause(ctx, timing.Jitter(min(time.Duration(n*n)*minVictimBackoff, maxVictimBackoff)))
}

// pause waits for d, or until ctx is done or the client is closed.
func (r *runner) pause(ctx context.Context, d time.Duration) {
	ctx, stop := timing.WithCancelOf(ctx, r.client.ctx)
	defer stop()
	defer r.session.recordWait(time.Now())
	timing.Sleep(ctx, d)
}

// afterInterruption returns the error of a job that cannot begin. If cause has interrupted its work
// before, the result never matches ErrLocked, which would pass for "nothing has happened".
func afterInterruption(cause, err error) error {
	switch {
	case cause == nil:
		return err
	case errors.Is(err, ErrLocked):
		return fmt.Errorf("%w; on the next attempt: %v", cause, err)
	}
	return fmt.Errorf("%w; on the next attempt: %w", cause, err)
}

// joinLoss adds the loss of a lease, if any, to the error of the work done under it.
func joinLoss(err, lost error) error {
	if lost == nil || errors.Is(err, ErrLeaseLost) {
		return err
	}
	return errors.Join(err, lost)
}

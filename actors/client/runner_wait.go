package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/leasekeeper/lkactor/actors/internal/backlog"
	"github.com/leasekeeper/lkactor/actors/internal/timing"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// This file gets a job its locks. The job first waits in the client's backlog, which keeps too many
// jobs from reaching the service concurrently.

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
	// openGrace is how long a job whose WaitContext is done still waits for the session that it is
	// opening. Without the response, the job could not close that session.
	openGrace = 2 * time.Second
)

// backlogSpec returns how the backlog is to treat a job that runs with ctx.
func (c *Client) backlogSpec(ctx context.Context, job *Job) backlog.Spec {
	spec := backlog.Spec{Depth: len(c.parents) + len(sessionsIn(ctx)), Logger: job.Logger}
	if len(job.Locks) == 0 {
		return spec
	}
	// The service tries semaphores last. Assuming that the job waits at one would hold back other
	// jobs even while the semaphore has free slots.
	spec.First = firstLock(job.Locks)

	needsQueue := false // an option acts on the service's queue
	for _, claim := range job.Locks {
		held := enclosingMode(ctx, claim.lock)
		isOwn := held != pb.Mode_MODE_UNSPECIFIED
		if claim.noWait || isOwn && !claim.canJoin(held) {
			return backlog.Spec{First: spec.First, Urgent: true}
		}
		needsQueue = needsQueue || claim.mayRefuse() || claim.hasLatest
		// If an enclosing job holds the lock, the older jobs for it may be waiting for that job,
		// which waits for this one. This job must then not be held back behind them.
		if !isOwn {
			spec.Locks = append(spec.Locks, claim.lock)
		}
	}
	if needsQueue {
		spec.Locks = nil
	}
	spec.Exclusive = slices.Contains(spec.Locks, spec.First) &&
		slices.ContainsFunc(job.Locks, func(c Claim) bool { return c.lock == spec.First && !c.isShared() })
	spec.Ordered = spec.Exclusive && len(job.Locks) == 1
	return spec
}

// begin returns a group with all the job's leases, starting over as often as necessary. The caller
// must pass the group to perform.
func (r *Runner) begin(ctx context.Context) (_ *Group, err error) {
	defer r.pending.Leave()
	w := r.client.newWait(r.job.Name, cmp.Or(r.job.TTL, defaultSessionTTL))
	if !r.parked.IsZero() {
		r.result.Waited += w.start.Sub(r.parked)
		w.start, r.parked = r.parked, time.Time{}
		w.heldBack(r.pending.Obstacle())
	}
	endSpan := traceWait(ctx, &r.job, w.start)
	defer func() { endSpan(err) }()
	waitCtx := ctx
	if deadline := r.deadline(w.start); !deadline.IsZero() {
		var cancel context.CancelFunc
		waitCtx, cancel = context.WithDeadline(ctx, deadline)
		defer cancel()
	}

	slowAttempts := 0
	for {
		g, err := r.attempt(ctx, waitCtx, w)
		if err == nil {
			return g, nil
		}
		// The cause of ctx may be the loss or deadlock of an enclosing job, so check that first. If
		// the job has failed for another reason just before a stop, its next attempt reports the stop.
		if isContextError(err) && cmp.Or(ctx.Err(), waitCtx.Err()) != nil {
			return nil, w.annotate(err)
		}
		if err := timing.ContextError(r.job.WaitContext); err != nil {
			return nil, err
		}
		if refusal := fullQuota(err); refusal != nil && !r.urgent {
			r.returnToBacklog(w, refusal)
			continue
		}
		if errors.Is(err, ErrDeadlock) {
			r.pending.Leave()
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

// deadline returns when a wait that has begun at start times out, or zero if it never does.
func (r *Runner) deadline(start time.Time) time.Time {
	if r.job.Wait == 0 {
		return time.Time{}
	}
	return start.Add(r.job.Wait)
}

// returnToBacklog makes the job wait for a quota. It closes the job's session, which might use up
// the room that an older job is waiting for.
func (r *Runner) returnToBacklog(w *wait, refusal error) {
	if r.session != nil {
		r.closeSession(canceledContext()) // it has no lease that the work depends on
	}
	w.heldBack(r.pending.Refused(refusal))
	r.reportLimit(refusal)
}

func (r *Runner) reportLimit(refusal error) {
	if r.job.OnLimit != nil && !r.urgent {
		r.job.OnLimit(refusal)
	}
}

// checkLatency returns an error if the service responds too slowly to extend the job's leases.
func (r *Runner) checkLatency() error {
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

// checkMayBegin returns an error if the job has been told to stop, or its WaitContext is done.
func (r *Runner) checkMayBegin(ctx context.Context) error {
	return cmp.Or(r.stopped(ctx), timing.ContextError(r.job.WaitContext))
}

// attempt tries once to acquire the job's locks. ctx is for the work, and waitCtx limits this call.
func (r *Runner) attempt(ctx, waitCtx context.Context, w *wait) (granted *Group, _ error) {
	if err := cmp.Or(r.checkMayBegin(ctx), timing.ContextError(waitCtx)); err != nil {
		return nil, err
	}
	if err := r.ensureSession(waitCtx, w); err != nil {
		return nil, err
	}
	waitCtx, stop := timing.WithCancelOf(waitCtx, r.job.WaitContext)
	defer stop()
	r.result.Attempts++
	g := r.session.newGroup(ctx)
	if err := r.session.beginJob(g); err != nil {
		g.cancel(err)
		return nil, err
	}
	defer func() {
		if granted == nil { // after an error, or a panic in the function of OnWait
			g.abandonInBackground()
			r.session.endJob()
		}
	}()

	if err := r.acquire(waitCtx, g, w); err != nil {
		return nil, err
	}
	if err := g.awaitMargin(waitCtx); err != nil {
		return nil, err
	}
	w.succeeded(g.Leases()) // before the last check, because logging can take a moment
	if err := r.checkMayBegin(ctx); err != nil {
		return nil, err
	}
	return g, nil
}

// acquire adds the job's locks to the empty group g. It asks for all in one request, so that the
// job normally holds none of them while it waits for another (N15).
func (r *Runner) acquire(ctx context.Context, g *Group, w *wait) error {
	if len(r.job.Locks) > 0 {
		a := &acquisition{claims: r.job.Locks, wait: w, onQueue: r.pending.Queued, prompt: r.pending.Sending()}
		_, err := g.acquire(ctx, a)
		if failure, ok := errors.AsType[*AcquireError](err); ok && failure.Response != nil {
			r.pending.Declined()
		}
		if err != nil {
			return err
		}
	}
	r.pending.Granted(w.currentUntil())
	return nil
}

// ensureSession opens a session if the job has none, or if the service has ended it.
func (r *Runner) ensureSession(ctx context.Context, w *wait) error {
	if r.session != nil && !r.session.isGone() {
		return nil
	}
	start := time.Now()
	defer func() { r.result.Waited += time.Since(start) }()
	if err := r.waitInBacklog(ctx, w); err != nil {
		return fmt.Errorf("open session %q: %w", r.job.Name, err)
	}
	// WaitContext interrupts the call only after openGrace, so that no session is left behind.
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stop := context.AfterFunc(r.job.WaitContext, func() {
		timing.Sleep(ctx, openGrace)
		cancel()
	})
	defer stop()
	options := sessionOptions{ttl: r.job.TTL, metadata: r.job.Metadata}
	s, err := r.client.open(ctx, options.request(r.job.Name), r.reportLimit)
	if err != nil {
		return err
	}
	if r.session != nil {
		r.closeSession(canceledContext()) // it has already ended
	}
	r.session = s
	return nil
}

// waitInBacklog returns nil when the job may open a session.
func (r *Runner) waitInBacklog(ctx context.Context, w *wait) error {
	ctx, stop := timing.WithCancelOf(ctx, r.job.WaitContext)
	defer stop()
	err := r.pending.Wait(ctx, r.client.ctx)
	w.heldBack(r.pending.Obstacle())
	// During a drain, each job that leaves admits another, which must not open a session.
	return cmp.Or(err, timing.ContextError(r.job.WaitContext))
}

// pauseAsVictim waits after a deadlock, for longer each time.
//
// If thousands of victims return faster than the queues drain, most of them become victims again,
// so the delay must be able to grow to seconds. It grows with the square of the aborts, because
// doubling would leave the last victims asleep long after the queues have emptied.
func (r *Runner) pauseAsVictim(ctx context.Context, err error) {
	r.aborts++
	if r.aborts == manyAborts {
		r.job.Logger.Warn("a job has been a deadlock victim many times in a row; run fewer jobs at once, "+
			"with a count in the scheduler or a semaphore among the locks taken first",
			"session", r.job.Name, "aborts", r.aborts, "error", err)
	}
	n := min(r.aborts, 1000) // avoids an overflow
	r.pause(ctx, timing.Jitter(min(time.Duration(n*n)*minVictimBackoff, maxVictimBackoff)))
}

// pause waits for d, or until ctx or the job's WaitContext is done or the client is closed.
func (r *Runner) pause(ctx context.Context, d time.Duration) {
	ctx, stop := timing.WithCancelOf(ctx, r.client.ctx)
	defer stop()
	ctx, stop = timing.WithCancelOf(ctx, r.job.WaitContext)
	defer stop()
	defer r.session.recordWait(time.Now())
	timing.Sleep(ctx, d)
}

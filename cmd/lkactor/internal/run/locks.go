//go:build unix

package run

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/unsupported"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/run/guard"
)

// acquire waits for the locks, in a session with the given TTL. If it becomes a deadlock victim,
// or loses a lease or its session, it starts over, which is safe because
// the job has not started. Closing c closes the session.
func (f *lockFlags) acquire(
	ctx context.Context, c *client.Client, ttl time.Duration, stderr io.Writer,
) (*heldLocks, error) {
	ctx, clock := f.startWaitClock(ctx)
	defer clock.stop()
	options := []client.Option{client.MaxQueue(f.maxQueue), clock.option()}
	if f.verbose {
		options = append(options, printLongWaits(stderr))
	}
	if err := f.checkParents(ctx, c); err != nil {
		return nil, err
	}

	checkTTL := sync.OnceFunc(func() { f.warnIfTooFar(c, stderr) })
	var session *client.Session
	for {
		var err error
		if session == nil || session.Err() != nil {
			session, err = c.NewSession(ctx, f.name, client.SessionTTL(ttl), client.Metadata(f.metadata))
			if err != nil {
				return nil, err
			}
			checkTTL()
		}

		held := &heldLocks{session: session, locks: f.locks, ttl: ttl, clock: guard.NewConverter(ttl)}
		err = held.acquireAll(ctx, f, options, clock)
		if err == nil {
			return held, nil
		}

		held.abandon()
		expired := errors.Is(err, client.ErrLeaseLost) && !errors.Is(err, client.ErrRevoked)
		startOver := expired || errors.Is(err, client.ErrDeadlock) || errors.Is(err, client.ErrSessionNotFound)
		if !startOver {
			return nil, err
		}
	}
}

// warnIfTooFar warns if --ttl is too short for the distance to the service.
func (f *lockFlags) warnIfTooFar(c *client.Client, stderr io.Writer) {
	if safe, latency := unsupported.SafeTTL(c); f.ttl < safe {
		cli.PrintLine(stderr, fmt.Sprintf("lkactor: the TTL is too short for the latency of the lock service (%v), "+
			"so a failover can stop this job; use --ttl %v or more", latency, safe))
	}
}

// heldLocks tracks the leases of a job. It is not safe for concurrent use.
type heldLocks struct {
	session *client.Session
	group   *client.Group
	locks   lockRequests
	ttl     time.Duration
	clock   *guard.Converter
	lostAt  time.Duration // on the clock of guard.Now, or 0
	// gaveUp is set if guardDeadline found a lease so close to its end that the guard must act.
	gaveUp bool
	// intactAtEnd is set by record if no lease had been lost when the job ended.
	intactAtEnd bool
}

// acquireAll acquires the locks in order, and returns nil if the job may start. It takes them one
// by one, because the clock must know when each wait ends. If it fails, the caller must call
// abandon.
func (h *heldLocks) acquireAll(ctx context.Context, f *lockFlags, options []client.Option, clock *waitClock) error {
	h.group, _ = h.session.AcquireAll(ctx) // an empty group, which cannot fail
	for _, lock := range h.locks {
		own := append(f.skip.options(), client.MinHold(f.minHold))
		if lock.shared {
			own = []client.Option{client.Shared(), client.Limit(lock.limit)}
		}
		_, err := h.group.Acquire(ctx, lock.name, append(own, options...)...)
		clock.leaveQueue()
		if err != nil {
			return err
		}
	}
	return h.awaitMargin(ctx)
}

// awaitMargin waits until every lease has at least half the TTL left, or a lease is lost. A delayed
// grant may have so little time left that the guard would stop the job right after starting it.
func (h *heldLocks) awaitMargin(ctx context.Context) error {
	held := h.group.Context()
	for _, l := range h.group.Leases() {
		for {
			// Get the channel before reading the deadline, so that no extension is missed.
			extended := unsupported.NextExtension(l)
			if held.Err() != nil || time.Until(l.Deadline()) >= h.ttl/2 {
				break
			}
			select {
			case <-extended:
			case <-held.Done():
			case <-ctx.Done():
				return context.Cause(ctx)
			}
		}
	}
	return context.Cause(held)
}

// abandon releases the locks of a job that never started, so that they leave no minimum hold. It
// does not wait: the session finishes the releases before its next acquire, or when it closes.
func (h *heldLocks) abandon() {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	_ = h.group.Abandon(ctx)
}

// guardDeadline returns the time before which the job must be dead, on the clock of guard.Now. If a
// lease is lost or revoked, the deadline moves up so that the guard sends SIGTERM at once.
func (h *heldLocks) guardDeadline() time.Duration {
	var deadlines []time.Time
	for _, l := range h.group.Leases() {
		deadlines = append(deadlines, l.Deadline())
	}
	deadline := h.clock.Convert(slices.MinFunc(deadlines, time.Time.Compare))
	if h.group.Context().Err() == nil {
		if guard.Now() >= deadline-guard.StopTime(h.ttl) {
			// Do this now, while the client still knows why its keepalives are failing.
			h.gaveUp = true
			h.expire()
		}
		return deadline
	}
	if h.lostAt == 0 {
		h.lostAt = guard.Now()
	}
	return min(deadline, h.lostAt+guard.StopTime(h.ttl))
}

// expire gives the leases up because they could not be extended in time (N7). It does nothing if
// the job is being stopped for another reason.
func (h *heldLocks) expire() {
	if h.group.Context().Err() != nil {
		return
	}
	for _, l := range h.group.Leases() {
		unsupported.Expire(l)
	}
}

// loss returns the reason why a lease is lost, or nil. It also reads the deadlines, because the
// client's timers fire late after the process has stalled.
func (h *heldLocks) loss() error {
	for _, l := range h.group.Leases() {
		if time.Until(l.Deadline()) <= 0 {
			unsupported.Expire(l)
		}
	}
	return context.Cause(h.group.Context())
}

// lossExit returns an error if a lease was lost while the job ran. The session must have been
// closed, with the result closeErr.
func (h *heldLocks) lossExit(result guard.Result, closeErr error) error {
	lost := context.Cause(h.group.Context())
	if result.Lost {
		return cli.Exitf(cli.ExitLost, "stopped the command: %w", lost)
	}
	revoked := errors.Is(lost, client.ErrRevoked) || errors.Is(lost, client.ErrSessionNotFound)
	endedFirst := errors.Is(lost, client.ErrClosed) || h.gaveUp || (h.intactAtEnd && !revoked)
	if errors.Is(closeErr, client.ErrLeaseLost) {
		lost = errors.Unwrap(closeErr)
	} else if endedFirst && !result.Late {
		// The job ended before the guard had to stop it, so it was protected to the end.
		return nil
	}
	return cli.Exitf(cli.ExitLost, "the command exited with %d, but may have overlapped with the next holder: %w",
		result.Code, lost)
}

//go:build unix

package run

import (
	"cmp"
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/run/guard"
)

// acquire waits for the locks. If it becomes a deadlock victim or loses a lease or its session, it
// starts over, which is safe because the job has not started. Closing c closes the session.
func (r *runFlags) acquire(ctx context.Context, c *client.Client, stderr io.Writer) (*heldLocks, error) {
	ctx, clock := r.startWaitClock(ctx)
	defer clock.stop()
	options := []client.Option{client.Limit(r.limit), client.MinHold(r.minHold), clock.option(stderr)}
	if r.shared {
		options = append(options, client.Shared())
	}
	metadata := cli.ProcessMetadata()
	for _, pair := range r.meta {
		key, value, _ := strings.Cut(pair, "=")
		metadata[key] = value
	}

	enclosing, err := r.enclosingLocks(ctx, c)
	if err != nil {
		return nil, err
	}
	acquireOne := func(group *client.Group, lock string) error {
		defer clock.leaveQueue()
		if !slices.Contains(enclosing, lock) {
			_, err := group.Acquire(ctx, lock, options...)
			return err
		}
		_, err := group.Acquire(ctx, lock, append(options, client.NoWait())...)
		if errors.Is(err, client.ErrLocked) {
			return nestedError(lock)
		}
		return err
	}

	var session *client.Session
	for {
		if session == nil || session.Err() != nil {
			session, err = c.NewSession(ctx, r.name, client.SessionTTL(r.ttl), client.Metadata(metadata))
			if err != nil {
				return nil, err
			}
		}
		held := &heldLocks{session: session, ttl: r.ttl, clock: guard.NewConverter(r.ttl)}
		held.group, _ = session.AcquireAll(ctx, nil) // an empty group, which cannot fail
		for _, lock := range slices.Compact(slices.Sorted(slices.Values(r.locks))) {
			if err = acquireOne(held.group, lock); err != nil {
				break
			}
		}
		if err == nil {
			if err = held.awaitMargin(ctx); err == nil {
				return held, nil
			}
		}
		held.abandon()
		startOver := errors.Is(err, client.ErrDeadlock) || errors.Is(err, client.ErrSessionNotFound) ||
			errors.Is(err, client.ErrLeaseLost) && !errors.Is(err, client.ErrRevoked)
		if !startOver {
			return nil, err
		}
	}
}

// heldLocks tracks the leases of a job. It is not safe for concurrent use.
type heldLocks struct {
	session *client.Session
	group   *client.Group
	ttl     time.Duration
	clock   *guard.Converter
	lostAt  time.Duration // on the clock of guard.Now, or 0
}

// awaitMargin waits until every lease has at least half the TTL left, or a lease is lost. A delayed
// grant may have so little time left that the guard would stop the job right after starting it.
func (h *heldLocks) awaitMargin(ctx context.Context) error {
	held := h.group.Context()
	for _, l := range h.group.Leases() {
		for extended := l.Extended(); held.Err() == nil && time.Until(l.Deadline()) < h.ttl/2; extended = l.Extended() {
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
		return deadline
	}
	h.lostAt = cmp.Or(h.lostAt, guard.Now())
	return min(deadline, h.lostAt+guard.StopTime(h.ttl))
}

//go:build unix

package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/guard"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// acquire waits for the locks. Since the job has not started, it starts over if it becomes a
// deadlock victim or loses a lease or its session. Closing c closes the session.
func (r *runFlags) acquire(ctx context.Context, c *client.Client) (*heldLocks, error) {
	options := []client.Option{client.Limit(r.limit), client.MinHold(r.minHold)}
	if r.shared {
		options = append(options, client.Shared())
	}
	if r.hasWait {
		var option client.Option
		var cancel context.CancelFunc
		ctx, option, cancel = limitWait(ctx, r.wait)
		defer cancel()
		options = append(options, option)
	}
	metadata := processMetadata()
	for _, pair := range r.meta {
		key, value, _ := strings.Cut(pair, "=")
		metadata[key] = value
	}

	var session *client.Session
	for {
		var err error
		if session == nil || session.Err() != nil {
			session, err = c.NewSession(ctx, r.name, client.SessionTTL(r.ttl), client.Metadata(metadata))
			if err != nil {
				return nil, err
			}
		}
		held := &heldLocks{session: session, ttl: r.ttl, clock: guard.NewConverter(r.ttl)}
		if held.group, err = session.AcquireAll(ctx, r.locks, options...); err == nil {
			if err = held.awaitMargin(ctx); err == nil {
				return held, nil
			}
			held.abandon()
		}
		startOver := errors.Is(err, client.ErrDeadlock) || errors.Is(err, client.ErrSessionNotFound) ||
			errors.Is(err, client.ErrLeaseLost) && !errors.Is(err, client.ErrRevoked)
		if !startOver {
			return nil, err
		}
	}
}

// limitWait implements --wait. The limit applies only once a request is queued, so that a free lock
// is granted however short it is. A service that does not respond gets responseTimeout more.
func limitWait(ctx context.Context, wait time.Duration) (context.Context, client.Option, context.CancelFunc) {
	deadline := time.Now().Add(wait)
	ctx, cancel := context.WithDeadline(ctx, deadline.Add(responseTimeout))
	if wait == 0 {
		return ctx, client.NoWait(), cancel
	}
	startTimer := sync.OnceFunc(func() { time.AfterFunc(time.Until(deadline), cancel) })
	return ctx, client.OnQueued(func(string, *pb.AcquireResponse) { startTimer() }), cancel
}

// acquireExit adds an exit code to an error from acquire that no signal caused.
func acquireExit(err error) error {
	if errors.Is(err, client.ErrRevoked) {
		return &codeError{ExitLost, err}
	}
	if !errors.Is(err, client.ErrLocked) && !errors.Is(err, context.Canceled) {
		return serviceError(err)
	}
	failure, ok := errors.AsType[*client.AcquireError](err)
	if !ok {
		return exitf(ExitLocked, "the locks were not granted within --wait")
	}
	lines := []string{fmt.Sprintf("%q is locked", failure.Lock)}
	for _, h := range failure.Response.GetHolders() {
		lines = append(lines, fmt.Sprintf("%s (%s)", formatHolder(h), sessionDetails(h.Session)))
	}
	if hold := failure.Response.GetMinHold(); hold != nil {
		lines = append(lines, formatMinHold(hold))
	}
	return exitf(ExitLocked, "%s", strings.Join(lines, "\n  "))
}

// heldLocks tracks the leases of a job. It is not safe for concurrent use.
type heldLocks struct {
	session *client.Session
	group   *client.Group
	ttl     time.Duration
	clock   *guard.Converter
	lostAt  time.Duration // by guard.Now, or 0
}

// awaitMargin waits until half the TTL is left on every lease, or one is lost. A delayed grant may
// have so little time left that the guard would stop the job right after starting it.
func (h *heldLocks) awaitMargin(ctx context.Context) error {
	held := h.group.Context()
	for _, l := range h.group.Leases() {
		for extended := l.Extended(); held.Err() == nil && time.Until(l.Deadline()) < h.ttl/2; extended = l.Extended() {
			select {
			case <-extended:
			case <-held.Done():
			case <-ctx.Done():
				return ctx.Err()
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

// guardDeadline returns the time, by guard.Now, before which the job must be dead. The guard sends
// SIGTERM when a third of the TTL is left, so a lost or revoked lease leaves exactly that much.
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
	return min(deadline, h.lostAt+h.ttl/3)
}

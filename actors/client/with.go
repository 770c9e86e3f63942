package client

import (
	"context"
	"errors"
	"os"
	"path/filepath"
)

// WithLock opens a session named after the program, acquires the lock, calls fn and closes the
// session. The context passed to fn is canceled when ctx is done, the lease is lost or released, or
// the client is closed. If fn passes that context to a nested WithLock for the same lock, the
// nested call returns [ErrAlreadyHeld] instead of waiting forever.
//
// Each call has its own session, so the service cannot detect a deadlock between nested calls. Two
// jobs that nest the same locks in opposite orders wait until a context is done. To hold several
// locks, use [Client.WithLocks].
//
// WithLock starts over if the session expires or is ended by force while waiting for the lock, but
// not after any other revocation. It calls fn at most once. If the acquire fails, WithLock returns
// the error of [Session.Acquire]. Otherwise it returns the error of fn, joined with [ErrLeaseLost]
// if the lease was lost. [Latest] and [Once] describe further results.
func (c *Client) WithLock(
	ctx context.Context, lock string, fn func(context.Context, *Lease) error, opts ...Option,
) error {
	return c.WithLocks(ctx, []Claim{Lock(lock, opts...)}, func(ctx context.Context, g *Group) error {
		g.setSingle()
		return fn(ctx, g.Lease(lock))
	})
}

// WithLocks is like [Client.WithLock] for several locks, which it acquires as by
// [Group.AcquireAll]. fn may acquire more through the group. Only then can it be called again, as a
// deadlock victim; see [Session.Transact].
func (c *Client) WithLocks(ctx context.Context, claims []Claim, fn func(context.Context, *Group) error) error {
	p, err := newPlan(c, claims)
	if err != nil {
		return err
	}
	for attempt := 1; ; attempt++ {
		called, err := p.runSession(ctx, fn)
		lost := errors.Is(err, ErrLeaseLost) || errors.Is(err, ErrSessionNotFound)
		startOver := lost && !called && !errors.Is(err, ErrRevoked)
		if !startOver {
			return err
		}
		sleep(ctx, backoff(attempt))
	}
}

// runSession runs the job in a new session, and reports whether it got as far as calling fn.
func (p *plan) runSession(ctx context.Context, fn func(context.Context, *Group) error) (called bool, err error) {
	s, err := p.client.NewSession(ctx, filepath.Base(os.Args[0]))
	if err != nil {
		return false, err
	}
	err = s.TransactAndClose(ctx, func(ctx context.Context, g *Group) error {
		if skipped, err := p.Acquire(ctx, g); skipped || err != nil {
			return err
		}
		called = true
		return p.work(ctx, g, fn)
	})
	return called, err
}

// work calls fn, and finishes the plan even if fn panics.
func (p *plan) work(ctx context.Context, g *Group, fn func(context.Context, *Group) error) (err error) {
	succeeded := false
	defer func() {
		if failure := p.Finish(g, succeeded); failure != nil {
			err = failure
		}
	}()
	err = fn(ctx, g)
	succeeded = err == nil
	return err
}

package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// recordTimeout limits the attempts to record the value of [Once].
const recordTimeout = 30 * time.Second

// A plan takes one job through the steps around its work. Package job calls its exported methods
// through an interface.
type plan struct {
	client *Client
	claims []Claim // in name order
	lock   string  // the one with Once, or empty
	value  string  // of Once
}

// newPlan returns the plan of a job, or an [*AcquireError] if its claims are invalid.
func newPlan(c *Client, claims []Claim) (*plan, error) {
	claims, err := inNameOrder(claims)
	if err != nil {
		return nil, err
	}
	p := &plan{client: c, claims: claims}
	mayRefuse := slices.ContainsFunc(claims, func(c Claim) bool { return c.options().mayRefuse() })
	for i, claim := range claims {
		o := claim.options()
		if o.hasLatest && mayRefuse {
			return nil, invalidClaim(claim.lock, errRefusesNewest)
		}
		if !o.hasOnce {
			continue
		}
		if p.lock != "" {
			return nil, invalidClaim(claim.lock, fmt.Errorf("only one lock of a job can have Once, but %q has it too", p.lock))
		}
		p.lock = claim.lock
		p.value = o.req.Once
		claims[i].opts = append(slices.Clip(claim.opts), recordsOnce)
	}
	return p, nil
}

// Acquire adds the job's leases to the empty group g. Unless it fails or the work is skipped, the
// caller must call Finish.
func (p *plan) Acquire(ctx context.Context, g *Group) (skipped bool, err error) {
	err = g.acquireInOrder(ctx, p.claims)
	if err == nil {
		err = context.Cause(g.ctx)
	}
	if err != nil {
		g.abandonInBackground()
		if errors.Is(err, errDone) {
			return true, nil
		}
		return false, err
	}
	if p.lock != "" {
		g.Lease(p.lock).pinned.Store(true)
	}
	return false, nil
}

// Finish records the value of Once while g still holds its leases, if the work has succeeded
// without a loss.
func (p *plan) Finish(g *Group, succeeded bool) error {
	if p.lock == "" {
		return nil
	}
	l := g.Lease(p.lock)
	defer l.pinned.Store(false)
	interrupted := g.ctx.Err() != nil
	if intact := g.endWork(); !intact || !succeeded {
		return nil
	}
	return l.markDone(p.value, interrupted)
}

// markDone records a value, unless the work was interrupted: work that shuts down gracefully often
// reports success without being complete. An error matches [ErrNotRecorded].
func (l *Lease) markDone(value string, interrupted bool) error {
	err := errors.New("it had been told to stop, and may be incomplete")
	if !interrupted {
		// Stopping a job does not undo its work, so its context does not apply.
		ctx, cancel := context.WithTimeout(context.Background(), recordTimeout)
		defer cancel()
		req := &pb.MarkDoneRequest{Lock: l.Lock(), Once: value, Token: l.granted.Token}
		_, err = l.session.client.do(ctx, "mark done", l.Lock(), &pb.Request{Op: &pb.Request_MarkDone{MarkDone: req}})
	}
	if err != nil {
		return fmt.Errorf("the work succeeded, but %q %w, so it may be repeated: %w", value, ErrNotRecorded, err)
	}
	return nil
}

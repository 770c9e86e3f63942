package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/leasekeeper/lkactor/actors/internal/skip"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// A plan takes one job through the steps around its work, and applies [Latest] and [Once]. It
// outlives the job's sessions. Package job calls its exported methods through an interface.
type plan struct {
	client *Client
	claims []Claim // in name order
	lock   string  // to which Latest and Once apply, or empty
	turn   *skip.Turn
}

// newPlan returns the plan of a job, or an [*AcquireError] if its claims are invalid.
func newPlan(c *Client, claims []Claim) (*plan, error) {
	claims, err := inNameOrder(claims)
	if err != nil {
		return nil, err
	}
	var config skip.Config
	for i, claim := range claims {
		config.Locks = append(config.Locks, claim.lock)
		o := claim.options()
		if !o.skips() {
			continue
		}
		if err := checkSkipOptions(o, claims); err != nil {
			return nil, &AcquireError{Lock: claim.lock, Err: fmt.Errorf("%w: %w", ErrInvalidArgument, err)}
		}
		config.Lock = claim.lock
		config.Latest = o.latest
		config.Once = o.once
		claims[i].opts = append(slices.Clip(claim.opts), withoutSkipOptions)
	}
	return &plan{client: c, claims: claims, lock: config.Lock, turn: skip.NewTurn(c, config)}, nil
}

// checkSkipOptions checks o, which has Latest or Once, against all the claims of its job.
func checkSkipOptions(o *acquireOptions, claims []Claim) error {
	if o.req.Mode == pb.Mode_MODE_SHARED {
		return errors.New("options Latest and Once belong on the job's exclusive lock, but this claim is shared")
	}
	if err := skip.CheckValue(o.once); o.hasOnce && err != nil {
		return fmt.Errorf("the value of Once %w", err)
	}
	var exclusive []string
	for _, claim := range claims {
		req := &claim.options().req
		if o.latest && (req.NoWait || req.MaxQueue > 0) {
			return errors.New("option Latest cannot be combined with NoWait or MaxQueue, which would refuse the newest job")
		}
		if req.Mode != pb.Mode_MODE_SHARED {
			exclusive = append(exclusive, claim.lock)
		}
	}
	if len(exclusive) > 1 {
		return fmt.Errorf("options Latest and Once require exactly one exclusive lock, but the job has %q", exclusive)
	}
	return nil
}

// NewSession opens the job's next session.
func (p *plan) NewSession(ctx context.Context, name string, opts ...SessionOption) (*Session, error) {
	return p.client.newSessionFor(ctx, p.turn, name, opts...)
}

// newSessionFor implements unsupported.NewSessionFor.
func (c *Client) newSessionFor(
	ctx context.Context, turn *skip.Turn, name string, opts ...SessionOption,
) (*Session, error) {
	reserved := func(o *sessionOptions) { o.reserved = turn.Metadata() }
	s, err := c.NewSession(ctx, name, append(slices.Clip(opts), reserved)...)
	if err != nil {
		return nil, err
	}
	if err := turn.Join(ctx, s.id); err != nil {
		_ = s.Close() // it holds nothing
		return nil, err
	}
	return s, nil
}

// Acquire adds the job's leases to the empty group g. If it returns nil, the work should run, and
// the caller must call Finish. Otherwise it abandons g. The error is [skip.ErrDone] if the work is
// skipped.
func (p *plan) Acquire(ctx context.Context, g *Group) error {
	err := p.awaitTurn(ctx, g)
	if err != nil {
		g.abandonInBackground()
	}
	return err
}

func (p *plan) awaitTurn(ctx context.Context, g *Group) error {
	for {
		if err := g.acquireInOrder(ctx, p.claims); err != nil {
			return err
		}
		err := p.decide(ctx, g)
		if !errors.Is(err, skip.ErrGiveWay) {
			return err
		}
		// The group must stay usable, so its leases leave it one by one.
		for _, l := range slices.Backward(g.Leases()) {
			if err := l.Abandon(ctx); err != nil {
				return err
			}
		}
		if err := p.standBy(ctx, g); err != nil {
			return err
		}
	}
}

// standBy waits until a job that has given way may queue again. It fails like a wait in the queue.
func (p *plan) standBy(ctx context.Context, g *Group) error {
	waitCtx, stop := withCancelOf(ctx, g.ctx)
	defer stop()
	err := p.turn.StandBy(waitCtx)
	if err == nil {
		return nil
	}
	if ctx.Err() != nil && !errors.Is(context.Cause(ctx), ErrClosed) {
		err = fmt.Errorf("%w: %w: %w", contextError(ctx), ErrLocked, skip.ErrGiveWay)
	}
	return p.acquireError(err)
}

func (p *plan) acquireError(err error) error {
	if replaced, ok := errors.AsType[*skip.ReplacedError](err); ok {
		err = fmt.Errorf("%w by the newer job %s", ErrReplaced, describeSession(replaced.By))
	}
	return &AcquireError{Lock: p.lock, Err: err}
}

// decide returns nil if the work should run under the leases of g.
func (p *plan) decide(ctx context.Context, g *Group) error {
	if p.lock == "" {
		return context.Cause(g.ctx)
	}
	ctx, stop := withCancelOf(ctx, g.ctx)
	defer stop()
	l := g.Lease(p.lock)
	err := p.turn.Decide(ctx, l.Token())
	if errors.Is(err, ErrStaleToken) {
		l.superseded()
	}
	// A job that has been stopped must neither start nor queue again.
	if cause := cmp.Or(g.loss(), context.Cause(g.ctx)); cause != nil {
		return cause
	}

	switch {
	case err == nil:
		l.pinned.Store(true)
		return nil
	case errors.Is(err, skip.ErrDone), errors.Is(err, skip.ErrGiveWay):
		return err
	}
	return p.acquireError(err)
}

// Started reports that the work has begun.
func (p *plan) Started() { p.turn.Started() }

// Finish writes the job's records while g still holds its leases. It returns [ErrNotRecorded] only
// if the work has succeeded without a loss, because any other outcome matters more.
func (p *plan) Finish(g *Group, succeeded bool) error {
	if p.lock == "" {
		return nil
	}
	defer g.Lease(p.lock).pinned.Store(false)
	interrupted := g.ctx.Err() != nil
	succeeded = g.endWork() && succeeded
	err := p.turn.Finish(succeeded, interrupted)
	if err != nil && !succeeded {
		g.session.jobLog.Warn("a job's start was not recorded", "session", g.session.name, "error", err)
		return nil
	}
	return err
}

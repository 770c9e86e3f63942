package job

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/leasekeeper/lkactor/actors/client"
)

const (
	// maxPendingAcquires limits the queue of one session actor.
	maxPendingAcquires = 1024
	// interruptTimeout limits how long a stopping job waits for its leases to be canceled.
	interruptTimeout = 5 * time.Second
)

// Internal messages to the session actor.
type (
	// interrupt cancels all leases and calls but keeps the session open.
	interrupt struct{}
	// acquired reports that the oldest pending Acquire has ended.
	acquired struct{ err error }
	// leaseDone reports that a lease's context was canceled.
	leaseDone struct{ lease *Lease }
)

// sessionActor owns a job's session. Calls to the service run on goroutines that report back with
// a message, so Receive blocks only while the actor stops.
type sessionActor struct {
	open    func(context.Context) (*client.Session, error)
	ctx     context.Context // canceled by interrupt
	cancel  context.CancelFunc
	calls   sync.WaitGroup
	pending []*Acquire // the first is running
	leases  map[*Lease]struct{}

	// The goroutine of the running acquire, if any, owns these.
	session *client.Session // or nil
	granted *client.Lease   // the acquire's result, until it is added to leases
}

func newSessionActor(open func(context.Context) (*client.Session, error)) *sessionActor {
	ctx, cancel := context.WithCancel(context.Background())
	return &sessionActor{open: open, ctx: ctx, cancel: cancel, leases: make(map[*Lease]struct{})}
}

func (a *sessionActor) Receive(ctx actor.Context) {
	switch msg := ctx.Message().(type) {
	case *Acquire:
		a.enqueue(ctx, msg)
	case acquired:
		a.finishAcquire(ctx, msg)
	case *Renew:
		a.renew(ctx, msg)
	case *Release:
		if msg.Lease == nil {
			return
		}
		// With a canceled context, Release continues in the background instead of blocking.
		msg.Lease.cancel(nil)
		_ = msg.Lease.Release(msg.Lease.ctx)
	case leaseDone:
		delete(a.leases, msg.lease)
		if err := context.Cause(msg.lease.ctx); errors.Is(err, client.ErrLeaseLost) {
			ctx.Request(ctx.Parent(), &Lost{Lease: msg.lease, Err: err})
		}
	case interrupt:
		a.interrupt()
		ctx.Respond(msg)
	case *actor.Stopping, *actor.Restarting:
		a.interrupt()
		a.calls.Wait()
		if a.session == nil {
			return
		}
		a.abandonUndelivered()
		if err := a.session.Close(); err != nil {
			ctx.Logger().Warn("session will expire because it could not be closed", "error", err)
		}
	}
}

func (a *sessionActor) interrupt() {
	a.cancel()
	for l := range a.leases {
		l.cancel(client.ErrClosed)
	}
}

// abandonUndelivered releases the leases that never reached the job (N10). It does not block,
// because a.ctx is canceled; closing the session finishes the releases.
func (a *sessionActor) abandonUndelivered() {
	if a.granted != nil {
		_ = a.granted.Abandon(a.ctx)
	}
	for l := range a.leases {
		if !l.delivered.Load() {
			_ = l.Abandon(a.ctx)
		}
	}
}

// notify returns a function that other goroutines can call to send a message from this actor to
// pid. The function drops messages once the job is stopping.
func (a *sessionActor) notify(ctx actor.Context, pid *actor.PID) func(msg any) {
	root, self := ctx.ActorSystem().Root, ctx.Self()
	return func(msg any) {
		if a.ctx.Err() == nil {
			root.RequestWithCustomSender(pid, msg, self)
		}
	}
}

func (a *sessionActor) enqueue(ctx actor.Context, req *Acquire) {
	if len(a.pending) == maxPendingAcquires {
		err := fmt.Errorf("acquire %q: %w: %d acquires are pending", req.Lock, client.ErrLimitExceeded, len(a.pending))
		ctx.Request(ctx.Parent(), &Failed{Lock: req.Lock, Err: err})
		return
	}
	a.pending = append(a.pending, req)
	if len(a.pending) == 1 {
		a.startAcquire(ctx)
	}
}

func (a *sessionActor) startAcquire(ctx actor.Context) {
	req, notify := a.pending[0], a.notify(ctx, ctx.Self())
	a.calls.Go(func() {
		var err error
		a.granted, err = a.acquire(req)
		notify(acquired{err})
	})
}

func (a *sessionActor) acquire(req *Acquire) (l *client.Lease, err error) {
	ctx := a.ctx
	if req.Timeout != 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, req.Timeout)
		defer cancel()
	}
	if a.session == nil || a.session.Err() != nil {
		if a.session, err = a.open(ctx); err != nil {
			return nil, err
		}
	}
	return a.session.Acquire(ctx, req.Lock, req.Options...)
}

func (a *sessionActor) finishAcquire(ctx actor.Context, result acquired) {
	if result.err != nil {
		ctx.Request(ctx.Parent(), &Failed{Lock: a.pending[0].Lock, Err: result.err})
	} else {
		l, notify := &Lease{Lease: a.granted}, a.notify(ctx, ctx.Self())
		l.ctx, l.cancel = context.WithCancelCause(a.granted.Context())
		a.granted = nil
		context.AfterFunc(l.ctx, func() { notify(leaseDone{l}) })
		a.leases[l] = struct{}{}
		ctx.Request(ctx.Parent(), &Granted{Lease: l})
	}
	a.pending = a.pending[1:]
	if len(a.pending) > 0 {
		a.startAcquire(ctx)
	}
}

func (a *sessionActor) renew(ctx actor.Context, req *Renew) {
	l, notify := req.Lease, a.notify(ctx, ctx.Parent())
	if l == nil {
		notify(&Failed{Err: fmt.Errorf("renew: %w: Lease is nil", client.ErrInvalidArgument)})
		return
	}
	a.calls.Go(func() {
		if err := l.Renew(a.ctx, req.TTL); err != nil && l.ctx.Err() == nil {
			notify(&Failed{Lock: l.Lock(), Err: err})
		}
	})
}

package job

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/leasekeeper/lkactor/actors/client"
)

const (
	// maxPendingAcquires limits the queue of one session actor.
	maxPendingAcquires = 1024
	// stopTimeout limits how long a stopping job waits for its leases to be canceled.
	stopTimeout = 5 * time.Second
)

// An opener opens a session for a job.
type opener func(context.Context) (*client.Session, error)

func newOpener(c *client.Client, name string, opts []client.SessionOption) opener {
	return func(ctx context.Context) (*client.Session, error) {
		return c.NewSession(ctx, name, opts...)
	}
}

func closeSession(log *slog.Logger, s *client.Session) {
	err := s.Close()
	if errors.Is(err, client.ErrLeaseLost) {
		log.Warn("a lease was lost before its session was closed", "error", err)
	} else if err != nil {
		log.Warn("session will expire because it could not be closed", "error", err)
	}
}

// withTimeout is like context.WithTimeout, but zero means no limit.
func withTimeout(ctx context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	if timeout == 0 {
		return context.WithCancel(ctx)
	}
	return context.WithTimeout(ctx, timeout)
}

// Internal messages to the session actor.
type (
	// interrupt cancels all leases and calls but keeps the session open.
	interrupt struct{}
	// acquired reports that the running acquire has ended.
	acquired struct{ err error }
	// leaseDone reports that a lease's context was canceled.
	leaseDone struct{ lease *Lease }
	// futureTimedOut reports that the future of a request completed without its response.
	futureTimedOut struct{ request *request }
)

// A request is an Acquire that the session actor has accepted.
type request struct {
	*Acquire
	origin    origin
	sender    *actor.PID
	toFuture  bool
	cancel    context.CancelFunc // nil until the acquire runs
	withdrawn bool               // the sender expects no further response

	// These say what the response reported, in case a future misses it.
	granted    *Lease
	deadlocked []*Lease
}

// sessionActor owns a job's session. Calls to the service run on goroutines that report back with
// a message, so Receive blocks only while the actor stops.
type sessionActor struct {
	owner      *owner
	open       opener
	ctx        context.Context // canceled by interrupt
	cancel     context.CancelFunc
	calls      sync.WaitGroup
	generation uint64     // the number of ReleaseAll messages handled
	pending    []*request // the first is running
	leases     []*Lease   // may include some that have been released

	// The goroutine of the running acquire, if any, owns these.
	session *client.Session // or nil
	granted *client.Lease   // the acquire's result, until finishAcquire takes it
}

func newSessionActor(o *owner, open opener) *sessionActor {
	ctx, cancel := context.WithCancel(context.Background())
	return &sessionActor{owner: o, open: open, ctx: ctx, cancel: cancel}
}

func (a *sessionActor) Receive(ctx actor.Context) {
	switch msg := ctx.Message().(type) {
	case *Acquire:
		a.enqueue(ctx, msg)
	case acquired:
		a.finishAcquire(ctx, msg.err)
	case futureTimedOut:
		a.retract(ctx, msg.request)
	case *Renew:
		a.renew(ctx, msg)
	case *Release:
		if msg.Lease != nil {
			msg.Lease.end()
		}
	case *ReleaseAll:
		a.releaseAll(ctx)
	case Acquire, Renew, Release, ReleaseAll:
		err := fmt.Errorf("%w: got a %T, but messages must be pointers", client.ErrInvalidArgument, msg)
		ctx.Request(a.recipient(ctx), &Failed{Err: err})
	case leaseDone:
		a.checkLease(ctx, msg.lease)
	case interrupt:
		a.interrupt(ctx)
		ctx.Respond(msg)
	case *actor.Stopping:
		a.interrupt(ctx)
		a.close(ctx)
	}
}

func (a *sessionActor) interrupt(ctx actor.Context) {
	a.cancel()
	for _, l := range a.leases {
		l.cancel(client.ErrClosed)
	}
	a.withdrawAll(ctx, client.ErrClosed)
}

func (a *sessionActor) close(ctx actor.Context) {
	a.calls.Wait()
	if a.session == nil {
		return
	}
	if a.granted != nil {
		unwanted := a.takeGranted(origin{})
		unwanted.end()
	}
	for _, l := range a.leases {
		if !l.received() {
			l.end()
		}
	}
	closeSession(ctx.Logger(), a.session)
}

func (a *sessionActor) releaseAll(ctx actor.Context) {
	a.generation++
	a.withdrawAll(ctx, context.Canceled)
	for _, l := range a.leases {
		if !l.released.Load() {
			l.end()
		}
	}
	a.leases = nil
}

// notifier returns a function that other goroutines can call to send a message from this actor to
// pid. The function drops messages once the job is stopping.
func (a *sessionActor) notifier(ctx actor.Context, pid *actor.PID) func(msg any) {
	root := ctx.ActorSystem().Root
	self := ctx.Self()
	return func(msg any) {
		if a.ctx.Err() == nil {
			root.RequestWithCustomSender(pid, msg, self)
		}
	}
}

// recipient returns where the response to the current message goes.
func (a *sessionActor) recipient(ctx actor.Context) *actor.PID {
	if ctx.Sender() != nil {
		return ctx.Sender()
	}
	return a.owner.job
}

func (a *sessionActor) enqueue(ctx actor.Context, msg *Acquire) {
	req := &request{
		Acquire: msg,
		origin:  origin{owner: a.owner, generation: a.generation},
		sender:  a.recipient(ctx),
	}
	process, alive := ctx.ActorSystem().ProcessRegistry.Get(req.sender)
	if !alive {
		// The sender is a future that has timed out already, or an actor that has stopped.
		return
	}
	if a.ctx.Err() != nil {
		req.reject(ctx, client.ErrClosed)
		return
	}
	if len(a.pending) == maxPendingAcquires {
		err := fmt.Errorf("%w: %d acquires are pending", client.ErrLimitExceeded, len(a.pending))
		req.reject(ctx, err)
		return
	}

	if f, ok := process.(future); ok {
		req.toFuture = true
		notify := a.notifier(ctx, ctx.Self())
		onCompletion(ctx.ActorSystem(), f, func(outcome any) {
			switch outcome := outcome.(type) {
			case *Granted:
				outcome.Lease.delivered.Store(true)
			case error:
				notify(futureTimedOut{req})
			}
		})
	}
	a.pending = append(a.pending, req)
	if len(a.pending) == 1 {
		a.startAcquire(ctx)
	}
}

func (r *request) fail(ctx actor.Context, err error) {
	ctx.Request(r.sender, &Failed{Lock: r.Lock, Err: err, origin: r.origin})
}

// reject fails a request for a reason that does not come from the client.
func (r *request) reject(ctx actor.Context, err error) {
	r.fail(ctx, &client.AcquireError{Lock: r.Lock, Err: err})
}

func (a *sessionActor) startAcquire(ctx actor.Context) {
	req := a.pending[0]
	notify := a.notifier(ctx, ctx.Self())
	waitCtx, cancel := withTimeout(a.ctx, req.Timeout)
	req.cancel = cancel
	a.calls.Go(func() {
		defer cancel()
		err := a.acquire(waitCtx, req.Acquire)
		notify(acquired{err})
	})
}

func (a *sessionActor) acquire(ctx context.Context, req *Acquire) (err error) {
	if a.session == nil || a.session.Err() != nil {
		a.session, err = a.open(ctx)
		if err != nil {
			return err
		}
	}
	a.granted, err = a.session.Acquire(ctx, req.Lock, req.Options...)
	return err
}

func (a *sessionActor) finishAcquire(ctx actor.Context, err error) {
	req := a.pending[0]
	a.pending = a.pending[1:]
	deadlocked := a.takeDeadlockedLeases()
	if len(deadlocked) > 0 && !errors.Is(err, client.ErrDeadlock) {
		err = &client.AcquireError{Lock: req.Lock, Err: context.Cause(deadlocked[0].ctx)}
	}
	wanted := err == nil && !req.withdrawn
	if a.granted != nil && !wanted {
		unwanted := a.takeGranted(req.origin)
		unwanted.end()
	}

	switch {
	case req.withdrawn:
		a.reportLost(ctx, deadlocked)
	case err != nil:
		req.deadlocked = deadlocked
		req.fail(ctx, err)
	default:
		a.grant(ctx, req)
	}
	if len(a.pending) > 0 {
		a.startAcquire(ctx)
	}
}

func (a *sessionActor) takeGranted(from origin) *Lease {
	l := &Lease{Lease: a.granted, origin: from}
	l.ctx, l.cancel = context.WithCancelCause(a.granted.Context())
	a.granted = nil
	return l
}

func (a *sessionActor) grant(ctx actor.Context, req *request) {
	l := a.takeGranted(req.origin)
	req.granted = l
	a.leases = slices.DeleteFunc(a.leases, func(l *Lease) bool { return l.released.Load() })
	a.leases = append(a.leases, l)
	notify := a.notifier(ctx, ctx.Self())
	context.AfterFunc(l.ctx, func() { notify(leaseDone{l}) })
	// The job and futures confirm the delivery themselves, but other actors cannot.
	if !req.toFuture && !req.sender.Equal(a.owner.job) {
		l.delivered.Store(true)
	}
	ctx.Request(req.sender, &Granted{Lease: l})
}

// withdraw cancels req if it is pending. The running acquire stays in the queue until it returns.
func (a *sessionActor) withdraw(req *request) {
	req.withdrawn = true
	i := slices.Index(a.pending, req)
	if i == 0 {
		req.cancel()
	} else if i > 0 {
		a.pending = slices.Delete(a.pending, i, i+1)
	}
}

func (a *sessionActor) withdrawAll(ctx actor.Context, cause error) {
	for _, req := range slices.Clone(a.pending) {
		if !req.withdrawn {
			a.withdraw(req)
			req.reject(ctx, cause)
		}
	}
}

// retract undoes a request whose future has timed out, possibly just as the response was sent.
func (a *sessionActor) retract(ctx actor.Context, req *request) {
	a.withdraw(req)
	if req.granted != nil {
		req.granted.end()
	}
	a.reportLost(ctx, req.deadlocked)
}

// checkLease reports the loss, if any, of a lease whose context is done.
func (a *sessionActor) checkLease(ctx actor.Context, l *Lease) {
	err := context.Cause(l.ctx)
	if l.reported || !errors.Is(err, client.ErrLeaseLost) {
		return
	}
	if !l.wanted() {
		// The job has released the lease. If a deadlock took others too, each gets its own check.
		return
	}
	running := len(a.pending) > 0 && !a.pending[0].withdrawn
	switch {
	case !errors.Is(err, client.ErrDeadlock):
		l.reported = true
		a.reportLost(ctx, []*Lease{l})
	case running:
		// finishAcquire reports the deadlock. The acquire does not end by itself if the aborted
		// request was its predecessor, which timed out.
		a.pending[0].cancel()
	default:
		a.reportLost(ctx, a.takeDeadlockedLeases())
	}
}

// takeDeadlockedLeases returns the leases lost to a deadlock that has not been reported yet. The
// caller must report it.
func (a *sessionActor) takeDeadlockedLeases() []*Lease {
	first := slices.IndexFunc(a.leases, func(l *Lease) bool {
		return !l.reported && l.wanted() && errors.Is(context.Cause(l.ctx), client.ErrDeadlock)
	})
	if first < 0 {
		return nil
	}
	// A deadlock revokes every lease, even if the client has not canceled all their contexts yet.
	deadlocked := []*Lease{a.leases[first]}
	a.leases[first].reported = true
	for _, l := range a.leases {
		if !l.reported {
			l.reported = true
			deadlocked = append(deadlocked, l)
		}
	}
	return deadlocked
}

// reportLost sends one Lost for all of leases, unless there are none.
func (a *sessionActor) reportLost(ctx actor.Context, leases []*Lease) {
	if len(leases) > 0 {
		ctx.Request(a.owner.job, &Lost{Lease: leases[0], Err: context.Cause(leases[0].ctx), leases: leases})
	}
}

func (a *sessionActor) renew(ctx actor.Context, req *Renew) {
	l := req.Lease
	respond := a.notifier(ctx, a.recipient(ctx))
	if l == nil {
		respond(&Failed{Err: fmt.Errorf("renew: %w: Lease is nil", client.ErrInvalidArgument)})
		return
	}
	a.calls.Go(func() {
		err := l.Renew(a.ctx, req.TTL)
		if err != nil && l.ctx.Err() == nil {
			respond(&Failed{Lock: l.Lock(), Err: err, renewed: l})
		}
	})
}

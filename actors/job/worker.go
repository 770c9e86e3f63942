package job

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime/debug"
	"time"

	"github.com/leasekeeper/lkactor/actors/client"
)

// startOverDelay is the pause before a job replaces a session that it lost while waiting.
const startOverDelay = 100 * time.Millisecond

var errGoexit = errors.New("the job's function called runtime.Goexit")

// A worker is the goroutine that runs a task.
type worker struct {
	task Task
	open func(context.Context) (*client.Session, error)
	log  *slog.Logger
	send func(msg any) // to the job

	cancel  context.CancelFunc
	stopped chan struct{} // closed when the job no longer receives messages for this worker
	done    chan struct{}

	// The goroutine owns these until it closes done.
	totals       *totals
	waitingSince time.Time // when the current wait for the task's locks began
	called       bool      // the last attempt got as far as the work
	deadlock     error     // why the work was interrupted and had to be repeated, or nil
	err          error
	panicked     *PanicError
}

// start starts the goroutine. It sends returned at the end, unless the worker has been stopped.
func (w *worker) start() {
	ctx, cancel := context.WithCancel(context.Background())
	w.cancel = cancel
	w.stopped = make(chan struct{})
	w.done = make(chan struct{})
	go func() {
		defer func() {
			// Close first, because a synchronized dispatcher runs Receive on this goroutine.
			stopped := isClosed(w.stopped)
			close(w.done)
			if !stopped {
				w.send(returned{w})
			}
		}()
		w.run(ctx)
	}()
}

// stop cancels the work and waits for the goroutine. Only the job calls it, when it has no child.
func (w *worker) stop() {
	w.cancel()
	if !isClosed(w.stopped) {
		close(w.stopped)
	}
	<-w.done
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// run sets w.err or w.panicked. It ends after the task's session has been closed.
func (w *worker) run(ctx context.Context) {
	if err := w.task.validate(); err != nil {
		w.err = err
		return
	}
	defer func() {
		if value := recover(); value != nil {
			w.panicked = &PanicError{Value: value, Stack: debug.Stack()}
		}
		if p := w.panicked; p != nil {
			// Proto.Actor logs only the value, and a restart that succeeds leaves no error.
			log := w.log
			if p.Stack != nil {
				log = log.With("stack", string(p.Stack))
			}
			log.Error("job panicked", "job", w.task.Name, "value", p.Value)
		}
	}()

	w.err = errGoexit // stays if the function neither returns nor panics
	w.waitingSince = time.Now()
	for {
		err := w.runSession(ctx)
		lostSession := errors.Is(err, client.ErrLeaseLost) || errors.Is(err, client.ErrSessionNotFound)
		startOver := lostSession && !w.called && !errors.Is(err, client.ErrRevoked)
		if !startOver {
			w.err = afterInterruption(w.deadlock, err)
			return
		}
		start := time.Now()
		select {
		case <-time.After(startOverDelay):
		case <-ctx.Done():
		}
		w.totals.waited += time.Since(start)
	}
}

// runSession runs the task in a new session.
func (w *worker) runSession(ctx context.Context) error {
	waitCtx, cancel := w.waitContext(ctx)
	defer cancel()
	start := time.Now()
	session, err := w.open(waitCtx)
	w.totals.waited += time.Since(start)
	if err != nil {
		return err
	}
	defer func() { w.totals.waited += session.Waited() }()
	defer w.closeSession(session)
	return session.TransactAndClose(ctx, w.attempt)
}

func (w *worker) closeSession(s *client.Session) {
	err := s.Close()
	if errors.Is(err, client.ErrLeaseLost) {
		w.log.Warn("a lease was lost before its session was closed", "job", w.task.Name, "error", err)
	} else if err != nil {
		w.log.Warn("session will expire because it could not be closed", "job", w.task.Name, "error", err)
	}
}

// attempt acquires the task's locks and does its work. ctx is the context of g.
func (w *worker) attempt(ctx context.Context, g *client.Group) error {
	w.totals.attempts++
	if w.called { // a deadlock victim is starting over
		w.waitingSince = time.Now()
	}
	w.called = false
	if err := w.acquireLocks(ctx, g); err != nil {
		// With a canceled context, the releases continue in the background.
		canceled, cancel := context.WithCancel(context.Background())
		cancel()
		_ = g.Abandon(canceled)
		return err
	}

	w.called = true
	work := w.task.Func
	if work == nil {
		work = w.runChild
	}
	err := work(ctx, g)
	if cause := context.Cause(ctx); errors.Is(cause, client.ErrDeadlock) {
		w.deadlock = cause
	}
	return notLockedIfCanceled(ctx, err)
}

func (w *worker) acquireLocks(ctx context.Context, g *client.Group) error {
	waitCtx, cancel := w.waitContext(ctx)
	defer cancel()
	if err := g.AcquireAll(waitCtx, w.task.Locks...); err != nil {
		return notLockedIfCanceled(ctx, err)
	}
	return context.Cause(ctx)
}

func (w *worker) waitContext(ctx context.Context) (context.Context, context.CancelFunc) {
	if w.task.Timeout == 0 {
		return ctx, func() {}
	}
	return context.WithDeadline(ctx, w.waitingSince.Add(w.task.Timeout))
}

// runChild is the work of a task that is an actor. It asks the job to spawn the actor, and returns
// when that has stopped.
func (w *worker) runChild(ctx context.Context, g *client.Group) error {
	props := w.task.Actor(g)
	if props == nil {
		return errors.Join(fmt.Errorf("the Actor function of task %q returned nil", w.task.Name), context.Cause(ctx))
	}
	c := &child{ctx: ctx, props: props, ended: make(chan struct{})}
	go w.send(c) // a synchronized dispatcher must not run the job on this goroutine
	select {
	case <-c.ended:
	case <-w.stopped: // the child has ended, or will never be spawned
	}
	if c.pid != nil {
		c.cleanUp()
	}

	if c.failure != nil {
		w.panicked = c.failure
		return nil // an error would make a deadlock victim start over
	}
	if c.completed {
		return nil
	}
	return context.Cause(ctx)
}

package job

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"runtime/debug"
	"slices"
	"time"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/leasekeeper/lkactor/actors/client"
)

const (
	// startOverDelay is the pause before a job replaces a session that it lost while waiting.
	startOverDelay = 100 * time.Millisecond
	// stopGrace is how long the work may take to stop before it is reported.
	stopGrace = 10 * time.Second
)

var (
	errGoexit        = errors.New("the job's function called runtime.Goexit")
	errActorStopping = errors.New("the task's actor began to stop")
)

// A worker is the goroutine that runs a task.
type worker struct {
	client *client.Client
	task   Task
	opts   []client.SessionOption
	log    *slog.Logger
	system *actor.ActorSystem
	job    *actor.PID

	cancel  context.CancelFunc
	stopped chan struct{} // closed when the job no longer receives messages for this worker
	done    chan struct{}

	// The goroutine owns these until it closes done.
	progress     *progress
	waitingSince time.Time // when the current wait for the task's locks began
	called       bool      // the last attempt got as far as the work
	skipped      bool      // the work has already succeeded for the value of Once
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

func (w *worker) send(msg any) { w.system.Root.Send(w.job, msg) }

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
	if err := w.prepare(); err != nil {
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
		w.progress.waited += time.Since(start)
	}
}

// prepare checks the task and makes its plan, unless an earlier worker has done that.
func (w *worker) prepare() (err error) {
	if w.progress.plan != nil {
		return nil
	}
	if err := w.task.validate(); err != nil {
		return err
	}
	w.progress.plan, err = newPlan(w.client, w.task.Locks)
	return err
}

// runSession runs the task in a new session.
func (w *worker) runSession(ctx context.Context) error {
	waitCtx, cancel := w.waitContext(ctx)
	defer cancel()
	start := time.Now()
	// A client logs nothing by default, but an actor system always has a logger.
	opts := append(slices.Clip(w.opts), jobLogger(w.log))
	session, err := w.client.NewSession(waitCtx, w.task.Name, opts...)
	w.progress.waited += time.Since(start)
	if err != nil {
		return err
	}
	defer func() { w.progress.waited += totalWait(session) }()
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
	w.progress.attempts++
	if w.called { // a deadlock victim is starting over
		w.waitingSince = time.Now()
	}
	w.called = false
	err := w.acquireLocks(ctx, g)
	if w.skipped {
		return nil
	}
	if err != nil {
		return err
	}

	w.called = true
	err = w.workAndRecord(ctx, g)
	if cause := context.Cause(ctx); errors.Is(cause, client.ErrDeadlock) {
		w.deadlock = cause
	}
	return notLockedIfCanceled(ctx, err)
}

func (w *worker) acquireLocks(ctx context.Context, g *client.Group) error {
	waitCtx, cancel := w.waitContext(ctx)
	defer cancel()
	skipped, err := w.progress.plan.Acquire(waitCtx, g)
	w.skipped = skipped
	return notLockedIfCanceled(ctx, err)
}

func (w *worker) waitContext(ctx context.Context) (context.Context, context.CancelFunc) {
	if w.task.Timeout == 0 {
		return ctx, func() {}
	}
	return context.WithDeadline(ctx, w.waitingSince.Add(w.task.Timeout))
}

// workAndRecord does the work, and finishes the plan even if the work panics.
func (w *worker) workAndRecord(ctx context.Context, g *client.Group) (err error) {
	succeeded := false
	defer func() {
		if failure := w.progress.plan.Finish(g, succeeded); failure != nil {
			err = failure
		}
	}()
	err = w.work(ctx, g)
	succeeded = err == nil && w.panicked == nil
	return err
}

// work runs the task's function or actor, and reports it if it is slow to stop.
func (w *worker) work(ctx context.Context, g *client.Group) error {
	// Unlike ctx, this is also canceled when an actor stops by itself.
	stopping, markStopping := context.WithCancelCause(ctx)
	defer markStopping(nil)
	ended := make(chan struct{})
	defer close(ended)
	disarm := context.AfterFunc(stopping, func() {
		cause := context.Cause(stopping)
		if isRelease(cause) {
			return // the work has released its group, so it keeps no lock
		}
		select {
		case <-time.After(stopGrace):
			w.logStillRunning(g, cause)
		case <-ended:
		}
	})
	defer disarm()

	if w.task.Func != nil {
		return w.task.Func(ctx, g)
	}
	return w.runChild(ctx, g, stopping.Done(), func() { markStopping(errActorStopping) })
}

// isRelease reports whether cause is that of a group that has been released. No other cause wraps
// context.Canceled, and a job that is stopped has that error itself.
func isRelease(cause error) bool { return errors.Is(errors.Unwrap(cause), context.Canceled) }

func (w *worker) logStillRunning(g *client.Group, cause error) {
	var locks []string
	for _, l := range g.Leases() {
		locks = append(locks, l.Lock())
	}
	args := []any{"job", w.task.Name, "locks", locks, "cause", cause}
	if w.task.Actor != nil {
		args = append(args, "actors", slices.Sorted(maps.Keys(descendants(w.system, w.job.Id))))
	}
	w.log.Warn(fmt.Sprintf("a job is still running %v after it was told to stop", stopGrace), args...)
}

// runChild is the work of a task that is an actor. It asks the job to spawn the actor, and returns
// when that and its descendants have stopped. It calls markStopping, which closes stopping, when
// the actor begins to stop.
func (w *worker) runChild(ctx context.Context, g *client.Group, stopping <-chan struct{}, markStopping func()) error {
	props := w.task.Actor(g)
	if props == nil {
		return errors.Join(fmt.Errorf("the Actor function of task %q returned nil", w.task.Name), context.Cause(ctx))
	}
	id := w.job.Id + "/" + childName
	c := &child{
		ctx:   ctx,
		props: onStopping(props, id, markStopping),
		ended: make(chan struct{}),
	}
	r := newReaper(w.system, id)
	defer r.close()
	go w.send(c) // a synchronized dispatcher must not run the job on this goroutine
	w.awaitChild(c, r, stopping)
	if c.pid != nil {
		markStopping() // a router receives no Stopping
		c.disarm()
		r.finish()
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

// awaitChild waits until the child has ended or will never be spawned. Once stopping is closed, the
// child may be waiting for a descendant that needs another Stop.
func (w *worker) awaitChild(c *child, r *reaper, stopping <-chan struct{}) {
	var poll <-chan time.Time
	var began time.Time
	for {
		select {
		case <-c.ended:
			return
		case <-w.stopped:
			return
		case <-stopping:
			stopping = nil
			began = time.Now()
		case <-poll:
			r.sweep()
		}
		poll = time.After(sweepPause(began, pollInterval)) // most children need no sweep
	}
}

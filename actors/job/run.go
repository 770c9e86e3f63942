package job

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime/debug"
	"slices"
	"time"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/leasekeeper/lkactor/actors/client"
)

const (
	// startOverDelay is the pause before a job replaces a session that it lost while waiting.
	startOverDelay = 100 * time.Millisecond
	// parentTimeout limits how long a stopped job waits for its parent to receive Done. A parent
	// that has failed, or that is waiting for the job, receives nothing until the job is gone.
	parentTimeout = time.Second
	// maxRestarts limits the restarts of a task that panics. Proto.Actor's default strategy has the
	// same limit, but only for failures within 10 s, so it never gives up on a slower task.
	maxRestarts = 10
)

// A Task is a function and the locks that it needs.
type Task struct {
	// Name labels the job's session and its [Done]. It is required, but need not be unique.
	Name string

	// Locks are acquired in name order before Func is called. Duplicates are ignored.
	Locks []string

	// Options apply to each of Locks.
	Options []client.Option

	// Timeout limits each wait before a call of Func: for the session and all of Locks together. It
	// does not limit Func. Zero means no limit.
	Timeout time.Duration

	// Func does the work, on its own goroutine. g has the leases on Locks, and Func may acquire
	// more through it, in any order. ctx is canceled when a lease is lost or the job is stopped.
	//
	// If Func returns an error after the job became a deadlock victim, all leases are released and
	// Func is called again. Nothing is rolled back, so a Func that acquires locks must be safe to
	// repeat. Func is not repeated after a lease is lost in any other way.
	Func func(ctx context.Context, g *client.Group) error
}

// Done is the result of a job created by [Run]. The job's parent receives exactly one, after the
// locks have been released, even if the job is stopped. It arrives before the job's Terminated
// message, unless the job is stopped while its parent is blocked for over a second. To keep that
// order, the job sends an [actor.Touch] after Done, which the parent can ignore.
//
// A parent that is stopping or restarting still receives Done, and must not spawn jobs then,
// because it has to wait for them. A job that a stopping parent spawns is canceled, but its Func
// may have been called by then.
type Done struct {
	Name string

	// Err is nil if Func returned nil and no lease is known to have been lost. If Func panicked and
	// no restart succeeded, Err wraps only a [*PanicError]. Otherwise it has the error of Func or
	// of the wait for Locks, and matches:
	//
	//   - [client.ErrLeaseLost] if a lease was lost, so the work may have been unprotected;
	//   - [client.ErrSessionNotFound] if the session expired while Func was waiting for a lock;
	//   - [context.DeadlineExceeded] if the Timeout passed;
	//   - [context.Canceled] if the job was stopped while it was waiting.
	Err error
}

// A PanicError reports that the Func of a [Task] panicked.
type PanicError struct {
	Value any    // what Func passed to panic
	Stack []byte // as formatted by [debug.Stack]
}

// Error returns a message with the value, but without the stack.
func (e *PanicError) Error() string { return fmt.Sprintf("panic: %v", e.Value) }

var errGoexit = errors.New("the job's function called runtime.Goexit")

// Run returns a producer of actors that run t under its locks, send [Done] to their parent and
// stop. Each actor opens its own session, with the given options. If the session or a lease expires
// while the job is waiting for t.Locks, the job starts over.
//
// Stopping the actor cancels the context of t.Func and waits for it to return. Only then do the
// locks pass on. Closing c does the same, but waits only for a limited time.
//
// If t.Func panics, the locks are released and the actor fails with the same value, so its
// supervisor decides what happens. A restart runs the task again, in a new session; any other
// directive ends the job. Proto.Actor's default strategy restarts. After 10 restarts, another panic
// ends the job without asking the supervisor, so the parent gets a result. If the supervisor
// escalates, its own supervisor must restart or stop it: resuming it leaves the job suspended.
func Run(c *client.Client, t Task, opts ...client.SessionOption) actor.Producer {
	t.Locks = slices.Sorted(slices.Values(t.Locks)) // a copy, so that the caller's slice is unchanged
	t.Locks = slices.Compact(t.Locks)
	open := newOpener(c, t.Name, opts)
	return func() actor.Actor { return &runActor{task: t, open: open} }
}

// Internal messages of a runActor to itself. They can outlive the incarnation that sent them, so
// they name its worker.
type (
	// returned reports that the worker has ended.
	returned struct{ worker *worker }
	// resumed follows a panic. The same incarnation receives it only if the supervisor resumes it.
	resumed struct{ worker *worker }
)

// runActor is one incarnation of a job created by Run.
type runActor struct {
	task         Task
	open         opener
	worker       *worker // nil if an earlier incarnation has sent Done
	acknowledged bool    // the parent has received Done
}

func (a *runActor) Receive(ctx actor.Context) {
	switch msg := ctx.Message().(type) {
	case *actor.Started:
		// If a restart crosses a stop, Proto.Actor revives the actor after it has stopped.
		if !restartStateOf(ctx).reported {
			a.start(ctx)
		}
	case returned:
		if msg.worker != a.worker {
			return
		}
		if a.worker.panicked != nil && restartStateOf(ctx).restarts < maxRestarts {
			ctx.Send(ctx.Self(), resumed(msg))
			panic(a.worker.panicked.Value)
		}
		a.finish(ctx)
	case resumed:
		if msg.worker == a.worker {
			a.finish(ctx)
		}
	case *actor.Touched:
		a.acknowledged = true
		ctx.Stop(ctx.Self())
	case *actor.Terminated: // only the parent is watched
		ctx.Stop(ctx.Self())
	case *actor.Restarting:
		a.restart(ctx)
	case *actor.Stopping:
		a.stop(ctx)
	}
}

func (a *runActor) start(ctx actor.Context) {
	// Proto.Actor stops only the children that exist when the parent begins to stop, but a parent
	// may spawn its next job on a later Done. A stopping actor answers Watch with Terminated.
	if hasParent(ctx) {
		ctx.Watch(ctx.Parent())
		ctx.Unwatch(ctx.Parent())
	}

	workCtx, cancel := context.WithCancel(context.Background())
	w := &worker{
		task:   a.task,
		open:   a.open,
		log:    ctx.Logger(),
		cancel: cancel,
		done:   make(chan struct{}),
	}
	a.worker = w
	root := ctx.ActorSystem().Root
	self := ctx.Self()
	go func() {
		defer func() {
			// Close first, because a synchronized dispatcher runs Receive on this goroutine.
			interrupted := workCtx.Err() != nil
			close(w.done)
			if !interrupted {
				root.Send(self, returned{w})
			}
		}()
		w.run(workCtx)
	}()
}

// finish sends Done, and stops the actor once the parent has received it. Stopping at once would
// let Terminated, which is a system message, overtake Done. Every actor answers Touch with Touched.
func (a *runActor) finish(ctx actor.Context) {
	a.report(ctx)
	if hasParent(ctx) {
		ctx.Request(ctx.Parent(), &actor.Touch{})
	} else {
		ctx.Stop(ctx.Self())
	}
}

func (a *runActor) restart(ctx actor.Context) {
	if a.worker == nil {
		return
	}
	a.worker.stop()
	state := restartStateOf(ctx)
	if a.worker.panicked != nil {
		state.earlier = a.worker.panicked
		state.restarts++
		return
	}

	// The restart is for a sibling's failure. It repeats only a task that it has interrupted.
	err := a.worker.err
	lostLease := errors.Is(err, client.ErrLeaseLost) && !errors.Is(err, client.ErrDeadlock)
	endedByItself := err == nil || (a.worker.called && lostLease)
	if endedByItself {
		a.finish(ctx)
	} else if a.worker.called && state.earlier == nil {
		state.earlier = err
	}
}

func (a *runActor) stop(ctx actor.Context) {
	a.report(ctx)
	if hasParent(ctx) && !a.acknowledged {
		// A stopping parent ends with its last child, and would drop a Done that is in its mailbox.
		_ = ctx.RequestFuture(ctx.Parent(), &actor.Touch{}, parentTimeout).Wait()
	}
}

// report ends the work and sends Done, unless that has been done before.
func (a *runActor) report(ctx actor.Context) {
	state := restartStateOf(ctx)
	if state.reported {
		return
	}
	state.reported = true
	a.worker.stop()

	err := a.worker.err
	failedAfterPanic := err != nil && state.restarts > 0
	// A restarted task can be blocked by its own minimum hold. The result must not match ErrLocked
	// then, because callers take that to mean that another job has done the work.
	blockedByItself := state.earlier != nil && errors.Is(err, client.ErrLocked)
	if a.worker.panicked != nil {
		err = a.worker.panicked
	} else if failedAfterPanic || blockedByItself {
		err = fmt.Errorf("%w; after a restart: %v", state.earlier, err)
	}

	if hasParent(ctx) {
		ctx.Send(ctx.Parent(), &Done{Name: a.task.Name, Err: err})
	} else if err != nil {
		ctx.Logger().Error("job without a parent failed", "job", a.task.Name, "error", err)
	}
}

// hasParent reports whether the actor's parent can receive messages. A guardian cannot.
func hasParent(ctx actor.Context) bool {
	process, _ := ctx.ActorSystem().ProcessRegistry.Get(ctx.Parent())
	_, ok := process.(*actor.ActorProcess)
	return ok
}

// A worker is the goroutine that runs a task.
type worker struct {
	task   Task
	open   opener
	log    *slog.Logger
	cancel context.CancelFunc
	done   chan struct{}

	// The goroutine owns these until it closes done.
	waitingSince time.Time // when the current wait for the task's locks began
	called       bool      // the last attempt got as far as calling the task's function
	err          error
	panicked     *PanicError
}

func (w *worker) stop() {
	w.cancel()
	<-w.done
}

// run sets w.err or w.panicked. It ends after the task's session has been closed.
func (w *worker) run(ctx context.Context) {
	defer func() {
		value := recover()
		if value != nil {
			w.panicked = &PanicError{Value: value, Stack: debug.Stack()}
			// Proto.Actor logs only the value, and a restart that succeeds leaves no error.
			w.log.Error("job panicked", "job", w.task.Name, "value", value, "stack", string(w.panicked.Stack))
		}
	}()

	w.err = errGoexit // stays if the function neither returns nor panics
	w.waitingSince = time.Now()
	for {
		err := w.runSession(ctx)
		lostSession := errors.Is(err, client.ErrLeaseLost) || errors.Is(err, client.ErrSessionNotFound)
		startOver := lostSession && !w.called && !errors.Is(err, client.ErrRevoked)
		if !startOver {
			w.err = err
			return
		}
		select {
		case <-time.After(startOverDelay):
		case <-ctx.Done():
		}
	}
}

// runSession runs the task in a new session.
func (w *worker) runSession(ctx context.Context) error {
	waitCtx, cancel := w.waitContext(ctx)
	defer cancel()
	session, err := w.open(waitCtx)
	if err != nil {
		return err
	}
	defer closeSession(w.log, session)

	return session.TransactAndClose(ctx, func(ctx context.Context, g *client.Group) error {
		w.called = false
		err := w.acquireLocks(ctx, g)
		if err != nil {
			// With a canceled context, the releases continue in the background.
			canceled, cancel := context.WithCancel(context.Background())
			cancel()
			_ = g.Abandon(canceled)
			return err
		}
		w.called = true
		err = w.task.Func(ctx, g)
		w.waitingSince = time.Now()
		return err
	})
}

func (w *worker) acquireLocks(ctx context.Context, g *client.Group) error {
	waitCtx, cancel := w.waitContext(ctx)
	defer cancel()
	for _, lock := range w.task.Locks {
		_, err := g.Acquire(waitCtx, lock, w.task.Options...)
		if err != nil {
			return err
		}
	}
	return context.Cause(ctx)
}

func (w *worker) waitContext(ctx context.Context) (context.Context, context.CancelFunc) {
	if w.task.Timeout == 0 {
		return ctx, func() {}
	}
	return context.WithDeadline(ctx, w.waitingSince.Add(w.task.Timeout))
}

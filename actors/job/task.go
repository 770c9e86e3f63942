package job

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/leasekeeper/lkactor/actors/client"
)

// A Task is a piece of work and the locks that it needs. Exactly one of Func and Actor must be set.
type Task struct {
	// Name labels the job's session and its [Done]. It is required, but need not be unique.
	Name string

	// Locks are acquired before the work begins, each with its own options; see [client.Lock]. They
	// are taken in name order, and the job holds the first while it waits for the next. Identical
	// claims count once. If two claims on a lock differ, the job fails with
	// [client.ErrInvalidArgument].
	//
	// With [client.Latest] on a lock, a task is replaced by those with higher versions. With
	// [client.Once], a task is skipped if it has already succeeded for a value.
	Locks []client.Claim

	// Timeout limits each wait before the work begins: for the session and all of Locks together.
	// It does not limit the work. Zero means no limit.
	Timeout time.Duration

	// Func does the work, on its own goroutine. g has the leases on Locks, and Func may acquire
	// more through it, in any order. ctx is canceled when a lease is lost or the job is stopped.
	//
	// Func may also release a lease early and go on, unless it has Once; see
	// [client.Group]. The job then cannot report a forced revocation of that lease since the last
	// keepalive.
	//
	// If Func returns an error after the job became a deadlock victim, all leases are released and
	// Func is called again. Nothing is rolled back, so a Func that acquires locks must be safe to
	// repeat, including any part under a lock that it had already released. Func is not repeated
	// after a lease is lost in any other way.
	Func func(ctx context.Context, g *client.Group) error

	// Actor returns the props of an actor that does the work. The job calls it once it holds Locks,
	// and spawns the props as its own child. The task ends when that child stops. The child's ID is
	// the job's followed by "/actor", so a job that is spawned with a name gives it the stable ID
	// that persistence needs. All IDs below that one belong to the task. Finding them when it ends
	// takes about a millisecond per 10,000 actors in the system.
	//
	// When a lease is lost or the job is stopped, the job cancels g.Context(), stops the child, and
	// waits for it and its descendants before it releases the locks. A deadlock victim then starts
	// over, with another call of Actor. Like Func, the child may acquire and release single leases
	// through g.
	//
	// A failure of the child counts as a panic of Func, so the child is never restarted under the
	// same leases. It supervises its own children as usual. A child that stops itself has
	// succeeded, so one that gives up must panic or report that to the scheduler. Stopping is part of
	// the work: if the job is canceled before the child has terminated, the work was interrupted.
	//
	// The job forwards the messages that it receives to its own parent, so the child can report to
	// the scheduler through ctx.Parent(). They arrive before Done. Like any actor, a job that is
	// stopped or restarted may drop the last ones. A message to the job never reaches the child.
	Actor func(g *client.Group) *actor.Props
}

func (t *Task) validate() error {
	switch {
	case t.Func == nil && t.Actor == nil:
		return fmt.Errorf("task %q has neither Func nor Actor; set one of them", t.Name)
	case t.Func != nil && t.Actor != nil:
		return fmt.Errorf("task %q has both Func and Actor; set only one of them", t.Name)
	}
	return nil
}

// Done is the result of a job created by [Run]. The job's parent receives exactly one, after the
// locks have been released, even if the job is stopped. It arrives before the job's Terminated
// message, unless the job is stopped while its parent is blocked for over a second. To keep that
// order, the job sends an [actor.Touch] after Done, which the parent can ignore.
//
// A parent that is stopping or restarting still receives Done, and must not spawn jobs then,
// because it has to wait for them. A job that a stopping parent spawns is canceled, but its work
// may have begun by then.
type Done struct {
	Name string

	// Err is nil if Func returned nil, the actor stopped by itself or the work was skipped, and no
	// lease is known to have been lost. If the work panicked and no restart succeeded, Err wraps only
	// a [*PanicError]. Otherwise it has the error of Func or of the wait for Locks, and matches:
	//
	//   - [client.ErrLeaseLost] if a lease was lost, so the work may have been unprotected;
	//   - [client.ErrSessionNotFound] if the session expired while Func was waiting for a lock;
	//   - [context.DeadlineExceeded] if the Timeout passed;
	//   - [context.Canceled] if the job was stopped while it was waiting, or running an actor;
	//   - [client.ErrLocked] if a lock was not free in time;
	//   - [client.ErrReplaced] if a higher version of [client.Latest] is queued or has run;
	//   - [client.ErrNotRecorded] if the work succeeded, but Once could not record that.
	//
	// A job that was interrupted never reports ErrLocked, which could pass for "another job has done
	// it". Err matches the cause of the interruption instead. That is [client.ErrDeadlock] for a
	// victim that could not get its locks again.
	Err error

	// Skipped reports whether the work was skipped, because it had already succeeded for the value
	// of [client.Once]. Err is nil then.
	Skipped bool

	// Attempts is how often the job has begun to acquire its locks. It is 1 for an undisturbed job,
	// and grows each time the job starts over: as a deadlock victim, after a restart, or in a new
	// session. It is 0 if the job never opened a session.
	Attempts int

	// Waited is the time that all attempts have spent waiting: for a session, for Locks, for locks
	// that the work acquired through its group, and in the pauses between attempts.
	Waited time.Duration
}

// A PanicError reports that the work of a [Task] panicked.
type PanicError struct {
	// Value is what was passed to panic.
	Value any
	// Stack is formatted as by [runtime/debug.Stack]. It is empty after the failure of an actor,
	// because Proto.Actor discards it. [actor.WithDeveloperSupervisionLogging] prints it.
	Stack []byte
}

// Error returns a message with the value, but without the stack.
func (e *PanicError) Error() string { return fmt.Sprintf("panic: %v", e.Value) }

// afterInterruption returns the result of a task whose work was interrupted by cause, which may be
// nil, and whose last attempt ended with err.
func afterInterruption(cause, err error) error {
	if cause == nil || !errors.Is(err, client.ErrLocked) {
		return err
	}
	return notLocked{fmt.Errorf("%w; on the next attempt: %w", cause, err)}
}

// notLockedIfCanceled returns err, which no longer matches ErrLocked if the wait was interrupted by
// the cancellation of ctx.
func notLockedIfCanceled(ctx context.Context, err error) error {
	interrupted := ctx.Err() != nil && (errors.Is(err, ctx.Err()) || errors.Is(err, context.Cause(ctx)))
	if interrupted && errors.Is(err, client.ErrLocked) {
		return notLocked{err}
	}
	return err
}

// notLocked matches the same errors as the one that it holds, except for client.ErrLocked.
type notLocked struct{ error }

func (e notLocked) Is(target error) bool {
	return target != client.ErrLocked && errors.Is(e.error, target)
}

func (e notLocked) As(target any) bool { return errors.As(e.error, target) }

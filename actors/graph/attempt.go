package graph

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"slices"
	"strconv"
	"time"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/fence"
	"github.com/leasekeeper/lkactor/actors/internal/backlog"
	"github.com/leasekeeper/lkactor/actors/internal/timing"
	"github.com/leasekeeper/lkactor/actors/job"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// An excuse is a kind of failure that does not use up an attempt.
type excuse int

const (
	noExcuse     excuse = iota
	expiry              // of a lease, as in an outage
	conflict            // with another transaction
	lostResponse        // to a commit; only the next attempt can tell whether it has succeeded
	numExcuses
)

// maxExcused bounds each excuse, because the work itself can cause them all, as with ExpireAfter.
var maxExcused = [numExcuses]int{expiry: 3, conflict: maxConflicts, lostResponse: 1}

const (
	maxConflicts    = 10
	conflictBackoff = 20 * time.Millisecond
	// stopGrace is how long work may ignore its context before the log says so.
	stopGrace = 10 * time.Second
)

var (
	errGoexit = errors.New("the work called runtime.Goexit")
	errOnce   = fmt.Errorf("%w: client.Once has skipped the task; use a Ledger instead", client.ErrInvalidArgument)
)

// pause waits after a failure, given the number of earlier ones.
func pause(ctx context.Context, backoff time.Duration, earlier int) {
	backoff = min(max(cmp.Or(backoff, time.Second), time.Millisecond), 24*time.Hour)
	timing.Sleep(ctx, timing.Jitter(backoff<<min(earlier, 6)))
}

// perform makes attempts until n is done or has given up, or until open is done, and then sends n to
// ended. Each attempt has a new goroutine, and none while it waits in the client's backlog.
func (r *run) perform(ctx, open context.Context, n *node, ended chan<- *node) {
	if n.isJoin() || n.Done() || r.slots.Acquire(open, 1) != nil {
		ended <- n
		return
	}
	workedBefore := r.worked.Load()
	runner := r.client.NewRunner(ctx, r.taskJob(open, n))
	runner.Park(ctx, func() {
		defer func() { // also after runtime.Goexit
			if n.Done() || n.gaveUp {
				ended <- n
			} else {
				go r.perform(ctx, open, n, ended)
			}
		}()
		before := *n
		r.attempt(ctx, open, n, runner, workedBefore)
		switch {
		case n.Done() || n.gaveUp:
		case n.excused[conflict] > before.excused[conflict]:
			pause(open, conflictBackoff, before.excused[conflict])
		case n.Attempts > before.Attempts:
			pause(open, n.task.Backoff, before.Attempts-before.excused[conflict])
		}
	})
}

// An ending is what has happened in one attempt.
type ending struct {
	err      error
	started  bool // the work was called
	ran      bool // and the ledger did not skip it
	expired  bool // its lease or that of the run expired meanwhile
	panicked bool
}

// attempt runs one job for n, updates n, and releases its slot. workedBefore is r.worked as of when
// the job began to wait.
func (r *run) attempt(ctx, open context.Context, n *node, runner *client.Runner, workedBefore int64) {
	defer r.slots.Release(1)
	earlier := n.Result
	n.Status, n.Err, n.gaveUp = Failed, errGoexit, true // stays if runTask does not return
	n.Attempts++
	e := r.runTask(ctx, n, runner)
	n.Result, n.gaveUp = earlier, false
	if e.started {
		n.Attempts++
	}

	switch {
	case e.err == nil && earlier.Status == Failed:
		n.Status = Recovered
	case e.err == nil && e.ran:
		n.Status = Succeeded
	case e.err == nil:
		n.Status, n.Attempts = AlreadyDone, 0
	case !e.started && cmp.Or(ctx.Err(), r.WaitContext.Err(), open.Err()) != nil:
	case !e.started && (errors.Is(e.err, client.ErrClosed) || errors.Is(e.err, client.ErrStopped)):
		r.yield(e.err) // the run's own job learns of that a moment later
	case !e.started && errors.Is(e.err, backlog.ErrStalled):
		// A nested job gives up on a full quota after a minute. A task waits on, like a job of its own.
		// Work that has ended during its wait may just have made room, so the run must not yield then.
		if r.working.Load() == 0 && r.worked.Load() == workedBefore {
			r.yield(fmt.Errorf("%w: %w", errNoRoom, e.err))
		}
	default:
		n.fail(e)
		args := []any{"job", r.taskName(n), "attempts", n.Attempts, "final", n.gaveUp, "error", e.err}
		if p, ok := errors.AsType[*job.PanicError](e.err); ok {
			args = append(args, "stack", string(p.Stack))
		}
		r.Logger.Warn("a task has failed", args...)
	}
}

// fail records a failed attempt, and decides whether it was the last.
func (n *node) fail(e ending) {
	if errors.Is(n.Err, fence.ErrOutcomeUnknown) && !errors.Is(e.err, fence.ErrOutcomeUnknown) {
		n.Err = fmt.Errorf("%w; an earlier attempt may have committed: %w", e.err, n.Err)
	} else {
		n.Err = e.err
	}
	n.Status = Failed
	excuse := noExcuse
	switch {
	case e.expired:
		excuse = expiry
	case errors.Is(e.err, fence.ErrConflict):
		excuse = conflict
	case errors.Is(e.err, fence.ErrOutcomeUnknown) && n.task.Work.kind == commit:
		excuse = lostResponse
	}
	if n.excused[excuse] < maxExcused[excuse] {
		n.excused[excuse]++
	}
	counted := n.Attempts - n.excused[expiry] - n.excused[conflict] - n.excused[lostResponse]
	n.gaveUp = !e.started || e.panicked || isRevoked(e.err) || counted >= max(n.task.Attempts, 1)
}

func (r *run) taskName(n *node) string { return r.Name + "/" + r.ID + "/" + n.Name }

// taskJob returns the job of the next attempt. open ends only its wait.
func (r *run) taskJob(open context.Context, n *node) client.Job {
	t := &n.task
	locks := slices.Clip(t.Locks)
	if t.Work.lock != "" {
		locks = append(locks, client.Lock(t.Work.lock))
	}
	j := r.newJob(r.taskName(n), locks)
	j.WaitContext = open
	j.Metadata[pb.MetadataGraphTask] = t.Name
	j.Metadata[pb.MetadataGraphAttempt] = strconv.Itoa(n.Attempts + 1)
	if n.after != "" {
		j.Metadata[pb.MetadataGraphAfter] = n.after
	}
	if n.blocks > 0 {
		j.Metadata[pb.MetadataGraphBlocks] = strconv.Itoa(n.blocks)
	}
	return j
}

// runTask runs the job of an attempt.
func (r *run) runTask(ctx context.Context, n *node, runner *client.Runner) (e ending) {
	t := &n.task
	defer func() {
		if value := recover(); value != nil {
			e.err, e.panicked = &job.PanicError{Value: value, Stack: debug.Stack()}, true
		}
	}()

	recorded := false
	result, err := runner.Run(ctx, func(ctx context.Context, g *client.Group) (err error) {
		r.working.Add(1)
		defer r.working.Add(-1)
		defer r.worked.Add(1)
		e.started = true
		ctx, end := r.beginWork(ctx, r.taskName(n), t.Timeout)
		defer end()
		e.ran, err = t.Work.do(ctx, Attempt{Group: g, ID: r.ID}, r.recordName(n))
		recorded = err == nil && t.Work.done != nil
		e.expired = hasExpired(context.Cause(ctx))
		return err
	})
	switch {
	case recorded: // the database has accepted the tokens, so a lease that was lost since does not matter
	case result.Skipped:
		e.err = errOnce
	default:
		e.err = err
	}
	return e
}

// beginWork returns the context of an attempt, and reports the attempt if it ignores that context.
func (r *run) beginWork(ctx context.Context, name string, timeout time.Duration) (_ context.Context, end func()) {
	cancel := func() {}
	if timeout != 0 {
		ctx, cancel = context.WithTimeout(ctx, timeout)
	}
	ended := make(chan struct{})
	disarm := context.AfterFunc(ctx, func() {
		select {
		case <-time.After(stopGrace):
			r.Logger.Warn(fmt.Sprintf("a job is still running %v after it was told to stop", stopGrace),
				"job", name, "cause", context.Cause(ctx))
		case <-ended:
		}
	})
	return ctx, func() {
		disarm()
		close(ended)
		cancel()
	}
}

package graph

import (
	"context"
	"fmt"
	"slices"

	"github.com/leasekeeper/lkactor/actors/internal/timing"
)

// maxNamed limits the later tasks that the error of a refused task names.
const maxNamed = 20

// isFinished reports whether the records leave nothing to do. It stops at the first task that lacks
// a record, and leaves any error to readRecords.
func (r *run) isFinished(ctx context.Context) bool {
	ctx, stop := timing.WithCancelOf(ctx, r.WaitContext)
	defer stop()
	covered := make([]bool, len(r.nodes)) // the task or a task after it is recorded
	for _, n := range slices.Backward(r.nodes) {
		covered[n.index] = slices.ContainsFunc(n.children, func(child *node) bool { return covered[child.index] })
		if done := n.task.Work.done; done != nil {
			recorded, err := done(ctx, r.recordName(n), r.ID)
			covered[n.index] = recorded && err == nil
		}
		if !covered[n.index] && !n.isJoin() {
			return false
		}
	}
	return true
}

// readRecords makes sure that no task runs if it or a task after it is recorded. It reads children
// first, so that it is right even while a process with another engine performs the same run.
func (r *run) readRecords(ctx context.Context) error {
	recorded := make([][]string, len(r.nodes)) // among the task and those after it
	for _, n := range slices.Backward(r.nodes) {
		var later []string
		for _, child := range n.children {
			later = addNames(later, maxNamed+1, recorded[child.index]...)
		}
		recorded[n.index] = later
		done := len(later) > 0
		if n.task.Work.done != nil {
			var err error
			if done, err = r.readRecord(ctx, n); err != nil {
				return fmt.Errorf("task %q: %w", n.Name, err)
			}
			if done {
				recorded[n.index] = append([]string{n.Name}, later...)
			}
		}
		switch {
		case done && n.Status == Failed: // only the response to its commit was lost
			n.Status, n.gaveUp = Recovered, false
		case done && n.Status == NotStarted && !n.isJoin():
			n.Status = AlreadyDone
		case !done && len(later) > 0:
			n.Status, n.Err, n.gaveUp = Failed, r.refusal(later), true
		case !done && n.Done():
			// Since the last round, another run may have replaced what the task has prepared, or a
			// restore has lost its record.
			n.Result = Result{Name: n.Name, Status: NotStarted}
			clear(n.excused[:])
		}
	}
	countBlocked(r.nodes) // only now, because it is costly for many tasks and most may be done
	return nil
}

// readRecord tries as often as the task itself would.
func (r *run) readRecord(ctx context.Context, n *node) (bool, error) {
	for failures := 0; ; failures++ {
		done, err := n.task.Work.done(ctx, r.recordName(n), r.ID)
		if err == nil || ctx.Err() != nil || failures+1 >= n.task.Attempts {
			return done, err
		}
		pause(ctx, n.task.Backoff, failures)
	}
}

// recordName returns the job under which a ledger records the task.
func (r *run) recordName(n *node) string { return r.Name + "/" + n.Name }

// refusal returns the error of a task that may not run, because the later tasks are recorded.
func (r *run) refusal(later []string) error {
	var jobs []string
	for _, name := range later[:min(len(later), maxNamed)] {
		jobs = append(jobs, r.Name+"/"+name)
	}
	list := fmt.Sprintf("%q", jobs)
	if len(later) > maxNamed {
		list += " and more"
	}
	return fmt.Errorf("it has no record, but the later tasks %s have, and their output would be out of date; "+
		"to run it, delete their output and the ledger's rows with those jobs and the value %q; "+
		"if it was renamed, rename its row instead", list, r.ID)
}

package graph

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/leasekeeper/lkactor/actors/fence"
	"github.com/leasekeeper/lkactor/actors/graph/internal/plan"
	"github.com/leasekeeper/lkactor/actors/internal/runs"
)

// This file implements [Task.Cumulative]. A graph with such a task cannot have Overlap, so the run
// attempt holds the graph's lock exclusively, and no other run of the graph is executing.

var errNotSubmitted = errors.New("the graph has a Cumulative task, so call Runs.Submit for this ID first")

// A canceledPreviousError means that the run needs earlier runs that are canceled.
type canceledPreviousError struct {
	error
	ids []string
}

func (e canceledPreviousError) Unwrap() error { return e.error }

// checkNeighbors returns a rejection unless the run in row may undo and execute its cumulative
// tasks. If the run with the next lower ID is queued, checkNeighbors moves it ahead of this run, and
// returns runs.ErrNotDue.
func (r *runAttempt) checkNeighbors(ctx context.Context, row runs.Row) (rejection, _ error) {
	store := r.runs.ledger.Runs()
	if err := r.runs.setFlag(ctx, hasCumulative); err != nil {
		return nil, err
	}
	previous, err := store.Previous(ctx, r.Name, r.ID)
	if rejection := r.checkLength(previous); rejection != nil || err != nil {
		return rejection, err
	}
	if previous.Queue > runs.NoQueue {
		err := r.runs.update(ctx, previous.ID, withoutPlan, func(other *runs.Row) error { return other.MoveBefore(row) })
		return nil, cmp.Or(err, fmt.Errorf("%w: its Cumulative tasks need the run %q first", runs.ErrNotDue, previous.ID))
	}
	// This finds the previous run if it is canceled. It also finds an older run that was canceled
	// since the previous run ended, perhaps after its redo had deleted its output.
	canceled, err := store.Unfinished(ctx, r.Name, runs.Inactive, previous.EndedAt)
	if err != nil {
		return nil, err
	}
	omitted := plan.SetOf(row.Omitted())
	canceled = slices.DeleteFunc(canceled, func(id string) bool { return id >= r.ID || omitted[id] })
	if len(canceled) > 0 {
		return canceledPreviousError{runs.Errorf("its Cumulative tasks need the canceled runs %s; Resume those runs, "+
			"or Resume this run to continue with whatever output they have left", plan.Quote(canceled)), canceled}, nil
	}
	return r.checkLater(ctx)
}

// checkLater returns a rejection unless all runs with higher IDs can be redone.
//
// Before a redo, it also gives the finished runs among them a new revision. Prune may have selected
// such a run before the redo was requested, and skips it only if its revision has changed.
func (r *runAttempt) checkLater(ctx context.Context) (rejection, _ error) {
	later, err := r.runs.ledger.Runs().Later(ctx, r.Name, r.ID)
	for _, other := range later {
		if len(r.redo.Batches) > 0 && other.State == runs.Done && err == nil {
			err = r.runs.update(ctx, other.ID, withoutPlan, func(current *runs.Row) error {
				other = *current
				return nil
			})
		}
		if rejection := r.checkLength(other); rejection != nil {
			return rejection, err
		}
		if other.IsPruned() {
			return laterPrunedError(other.ID), err
		}
	}
	return nil, err
}

// checkLength returns an error if the order of the run and its neighbor is in doubt, as with the
// IDs 9 and 10. It ignores a canceled neighbor, so that an operator can get rid of a mistyped ID.
func (r *runAttempt) checkLength(neighbor runs.Row) error {
	if neighbor.ID == "" || neighbor.State == runs.Canceled || len(neighbor.ID) == len(r.ID) {
		return nil
	}
	return runs.Errorf("Cumulative tasks compare IDs as text, in which 10 comes before 9, so the IDs %q and %q must have "+
		"the same length; pad numbers with zeros; Cancel a run whose ID is wrong, or if it is done, give the graph a new name",
		r.ID, neighbor.ID)
}

func laterPrunedError(id string) error {
	return runs.Errorf("the later run %q is pruned, so its Cumulative tasks cannot be redone; "+
		"call Withdraw to give up a redo of this run, or else Cancel", id)
}

// outdateLater asks the runs with higher IDs to redo their cumulative tasks, before the cumulative
// task n is executed. It does so once in each run attempt.
//
// It must precede the task, because after a crash nothing would remember that it is due. It must
// also follow the tasks before n, so that a redo whose source is gone leaves the later runs alone.
func (g *guard) outdateLater(ctx context.Context, n *plan.Node) error {
	if !n.IsCumulative || n.Undoes != nil {
		return nil
	}
	return g.outdating.Do(ctx, func() (err error) {
		if !g.hasOutdated {
			err = g.retryWithTimeout(ctx, g.contexts.dispatch, g.storeRequests)
			g.hasOutdated = err == nil
		}
		return err
	})
}

// storeRequests does the work of outdateLater. It is idempotent.
//
// A restore could lose the requests, and yet keep the run attempt's token, which is older. So
// storeRequests stores the token again under outdatedScope, and then checks that the requests are
// still there. The transaction of each cumulative task checks that second token.
func (g *guard) storeRequests(ctx context.Context) error {
	rs := g.owned.runs
	ids, err := g.toOutdate(ctx)
	for _, id := range ids {
		g.needsOutdatedToken.Store(true)
		err := rs.update(ctx, id, withoutPlan, func(row *runs.Row) error { return row.MarkOutdated(g.owned.id, time.Now()) })
		if errors.Is(err, ErrPruned) {
			return laterPrunedError(id)
		}
		if err != nil {
			return err
		}
	}
	if err != nil || !g.needsOutdatedToken.Load() {
		return err
	}
	if err = rs.ledger.Present(ctx, outdatedScope(g.scope), g.token); err == nil {
		ids, err = g.toOutdate(ctx)
	}
	if errors.Is(err, fence.ErrStaleToken) || err == nil && len(ids) > 0 {
		return fmt.Errorf("%w: a later run has lost the request to redo its Cumulative tasks", errLedgerChanged)
	}
	return err
}

// toOutdate returns the IDs of the later runs that storeRequests must change. A failed run may be
// waiting for this run, so it is reopened even if it already has the request.
//
// A row that is unchanged since its submission can have output, if [Run] executed it before that.
// Only the next such run is checked for such output, because its own redo then checks the run after it.
func (g *guard) toOutdate(ctx context.Context) (ids []string, _ error) {
	rs := g.owned.runs
	later, err := rs.ledger.Runs().Later(ctx, rs.name, g.owned.id)
	for _, row := range later {
		needsRequest := !row.IsOutdated() || row.State == runs.Failed
		if row.Revision == 0 && err == nil {
			var keys []string
			keys, err = recordReader{rs.ledger, rs.name, row.ID}.underName(ctx)
			needsRequest = len(keys) > 0
		}
		if needsRequest {
			ids = append(ids, row.ID)
		}
	}
	return ids, err
}

// outdatedScope cannot collide with a [preparedScope], whose number has no leading zero.
func outdatedScope(runScope string) string { return runScope + "#00" }

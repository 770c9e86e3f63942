package runs

import (
	"slices"
	"time"
)

// Outdated is the redo request that covers a run's cumulative tasks. It comes from an earlier run,
// and an operator cannot withdraw it. Older releases take it for an unknown task, and so refuse to
// execute the run.
const Outdated = "(cumulative tasks)"

// IsOutdated reports whether the run has the request [Outdated].
func (r Row) IsOutdated() bool {
	requests, _ := r.Redos()
	return slices.Contains(requests, Outdated)
}

// OperatorRedos returns the redo requests other than [Outdated].
func (r Row) OperatorRedos() ([]string, error) {
	requests, err := r.Redos()
	return slices.DeleteFunc(requests, func(from string) bool { return from == Outdated }), err
}

// MarkOutdated adds the request [Outdated] on behalf of the run with the ID by. It reopens the run,
// unless the run is canceled.
func (r *Row) MarkOutdated(by string, now time.Time) error {
	requests, err := r.OperatorRedos()
	if err == nil && r.State != Canceled {
		err = r.reopen(redo)
		r.Reasons = Encode(Reasons{BeforeRedo: r.reasons().BeforeRedo, Progress: r.Progress()})
		r.MarkQueued(now)
	}
	r.edit(func(reasons *Reasons) { reasons.Progress.OutdatedBy = by })
	r.Redo = Encode(append(requests, Outdated))
	return err
}

// Omitted returns the IDs of the canceled runs without which Resume has let this run continue.
func (r Row) Omitted() []string { return r.reasons().Omitted }

// MoveBefore gives a queued run the position of next, unless it is already ahead. next must have a
// higher ID, which then breaks the tie.
func (r *Row) MoveBefore(next Row) error {
	if r.Queue <= NoQueue || Compare(*r, next) < 0 {
		return ErrUnchanged
	}
	r.HomeQueue, r.Queue = next.HomeQueue, next.HomeQueue
	r.Position = next.Position
	return nil
}

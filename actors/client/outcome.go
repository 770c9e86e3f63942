package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// This file decides how a job has ended. The caller's Outcome and error, the exit code of "lkactor
// run" and the entry in the history (A6) all follow from facts.decide.

// An Outcome says how a job has ended. Its error is nil exactly if it is Succeeded or Skipped.
// Later releases may add outcomes.
//
// The errors of the other outcomes match the following:
//
//	Failed       the work's error
//	Panicked     *job.PanicError
//	Canceled     the work's error, context.Canceled, ErrClosed, or for a wait ErrStopped
//	Revoked      ErrRevoked
//	LeaseLost    ErrLeaseLost, and also the work's error if it has failed
//	Deadlocked   ErrDeadlock, but not ErrLocked
//	Interrupted  ErrNotRecorded
//	NotRecorded  ErrNotRecorded
//	Replaced     ErrReplaced
//	Busy         ErrLocked, or for a quota ErrLimitExceeded
//	TimedOut     ErrLocked and context.DeadlineExceeded
//	Unavailable  context.DeadlineExceeded, and for a quota ErrLimitExceeded
//	Drained      the error and cause of WaitContext
//	Rejected     ErrInvalidArgument, ErrPermissionDenied, ErrLimitExceeded or ErrAlreadyHeld
//
// A queued job whose time runs out is Unavailable instead of TimedOut if it has had no response for
// its TTL, but at least 3 s and at most a minute. So are the jobs behind it in [Client.Backlog].
//
// Do not rely on ErrRevoked after an operator has ended a whole session by force, because that can
// look like an expiry. Running work then fails with ErrLeaseLost.
//
// A job reports its outcome to the history when it closes its session. The text of its error is
// never sent, because it can contain secrets. A session from [Client.NewSession] reports nothing,
// and neither can a job that has crashed, never reached the service, or lost its session.
type Outcome string

// The outcomes of a job. Those from Replaced on are the ends of a wait.
const (
	Succeeded   Outcome = "succeeded"    // the work returned nil, and held its locks throughout
	Skipped     Outcome = "skipped"      // another job had succeeded for the value of [Once]
	Failed      Outcome = "failed"       // the work returned an error, without being told to stop
	Panicked    Outcome = "panicked"     // only job.Done has this, because Run passes a panic on
	Canceled    Outcome = "canceled"     // Close stopped it, or its context stopped a wait or failing work
	Revoked     Outcome = "revoked"      // an operator told it to stop, and left it its locks meanwhile
	LeaseLost   Outcome = "lease lost"   // the work may have been unprotected, whatever it returned
	Deadlocked  Outcome = "deadlocked"   // a deadlock interrupted the work, which could not begin again
	Interrupted Outcome = "interrupted"  // Once was not recorded, because the work was told to stop
	NotRecorded Outcome = "not recorded" // the work succeeded, but the record of Once failed
	Replaced    Outcome = "replaced"     // a higher version of [Latest] is waiting or has had the lock
	Busy        Outcome = "busy"         // a lock or a quota was taken, and the job may not wait
	TimedOut    Outcome = "timed out"    // its time ran out while a lock was busy
	Unavailable Outcome = "unavailable"  // its time ran out on a silent service or a full quota
	Drained     Outcome = "drained"      // its WaitContext ended the wait
	Rejected    Outcome = "rejected"     // it is invalid, forbidden, over a limit or would wait for itself
)

// recordedAs has the history's entry for each outcome that has one.
var recordedAs = map[Outcome]pb.OutcomeKind{
	Succeeded:   pb.OutcomeKind_OUTCOME_KIND_SUCCEEDED,
	Failed:      pb.OutcomeKind_OUTCOME_KIND_FAILED,
	NotRecorded: pb.OutcomeKind_OUTCOME_KIND_FAILED,
	TimedOut:    pb.OutcomeKind_OUTCOME_KIND_FAILED,
	Unavailable: pb.OutcomeKind_OUTCOME_KIND_FAILED,
	Rejected:    pb.OutcomeKind_OUTCOME_KIND_FAILED,
	Panicked:    pb.OutcomeKind_OUTCOME_KIND_PANICKED,
	Canceled:    pb.OutcomeKind_OUTCOME_KIND_CANCELED,
	Revoked:     pb.OutcomeKind_OUTCOME_KIND_CANCELED,
	Interrupted: pb.OutcomeKind_OUTCOME_KIND_CANCELED,
	LeaseLost:   pb.OutcomeKind_OUTCOME_KIND_LEASE_LOST,
	Deadlocked:  pb.OutcomeKind_OUTCOME_KIND_LEASE_LOST,
}

// facts are what has happened to a job. They are about the latest call of its work.
type facts struct {
	panicked bool  // in the work or the function of OnWait, or by runtime.Goexit
	wait     error // why the job did not get its locks
	drained  bool  // its WaitContext was done by then
	failure  error // the work's own error, which can match anything, such as a nested job's loss
	deadlock error // the deadlock that has made the work fail
	stop     error // why the job had been told to stop when its work ended
	record   error // why Once has not recorded a success
	loss     error // the losses and the revocation that the client knew of before the close
	revealed error // those that only the service's last responses have shown
}

// decide returns the outcome and the error of a job.
func (f facts) decide() (Outcome, error) {
	unprotected := errors.Is(f.loss, errUnprotected) || errors.Is(f.revealed, errUnprotected)
	err := joinLoss(f.ownError(), f.loss)
	// An ordinary revocation that the work never noticed does not fail it.
	if err != nil || f.panicked || unprotected {
		err = joinLoss(err, f.revealed)
	}

	switch {
	case f.panicked:
		return Panicked, err
	case errors.Is(f.wait, errDone):
		return Skipped, nil
	case f.deadlock != nil:
		return Deadlocked, err
	case f.wait != nil:
		return f.endOfWait(), err
	case unprotected:
		return LeaseLost, err
	case errors.Is(f.loss, ErrRevoked):
		return Revoked, err
	case f.loss != nil, f.failure != nil && f.stop != nil:
		return Canceled, err
	case f.failure != nil:
		return Failed, err
	case errors.Is(f.record, errToldToStop):
		return Interrupted, err
	case f.record != nil:
		return NotRecorded, err
	}
	return Succeeded, nil
}

func (f facts) endOfWait() Outcome {
	// The error of a context also matches its cause, which can be anything, so contexts come first.
	switch err := f.wait; {
	case isContextError(err) && f.drained:
		return Drained
	case isTimeout(err) && errors.Is(err, ErrLocked):
		return TimedOut
	case isTimeout(err):
		return Unavailable
	case errors.Is(err, context.Canceled), errors.Is(err, ErrClosed), errors.Is(err, ErrStopped):
		return Canceled
	case errors.Is(err, ErrRevoked):
		return Revoked
	case errors.Is(err, ErrReplaced):
		return Replaced
	case errors.Is(err, ErrLocked), fullQuota(err) != nil:
		return Busy
	}
	return Rejected
}

// ownError returns the job's error without its losses.
func (f facts) ownError() error {
	switch {
	case f.deadlock == nil || f.panicked:
		return cmp.Or(f.wait, f.failure, f.record)
	case f.wait == nil:
		return fmt.Errorf("%w (last attempt: %w)", f.stop, f.failure)
	case errors.Is(f.wait, ErrLocked): // which would pass for "nothing has happened"
		return fmt.Errorf("%w; on the next attempt: %v", f.deadlock, f.wait)
	}
	return fmt.Errorf("%w; on the next attempt: %w", f.deadlock, f.wait)
}

// joinLoss adds a loss or revocation, if any, to err, unless that already reports as much.
func joinLoss(err, lost error) error {
	adds := func(target error) bool { return errors.Is(lost, target) && !errors.Is(err, target) }
	if adds(ErrLeaseLost) || adds(ErrRevoked) || adds(errUnprotected) {
		return errors.Join(err, lost)
	}
	return err
}

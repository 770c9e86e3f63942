package client

import (
	"cmp"
	"errors"
	"fmt"
	"time"
)

// A lease has three states, which answer independent questions. Only this file changes them, and
// no transition leads back. Callers of its methods must hold session.mu.
//
//	May the work rely on it?     useHeld ─▶ useFinished, useExpired or useLost
//	Did it last, in the service? proofAwaited (─▶ proofOverslept) ─▶ proofSettled or proofMissing
//	May the lock pass on?        releaseAllowed (─▶ releaseAtClose) ─▶ releaseBegun
type leaseState struct {
	use     useState
	proof   proofState
	release releaseState
	lost    error // Invariant: not nil exactly in useExpired and useLost.
	missing error // Invariant: not nil exactly in proofMissing, and then use is not useHeld.
}

// Invariant: the lease's context is canceled in every useState but useHeld, and so is its group's.
type useState uint8

const (
	useHeld     useState = iota
	useFinished          // the holder was done with it first
	useExpired           // the client could not extend it in time, and its release says so (N7)
	useLost              // a revocation, a deadlock or the end of its session came first
)

// A proofState says what the service has confirmed; see confirm.go.
type proofState uint8

const (
	proofAwaited   proofState = iota
	proofOverslept            // awaited, and only the wall clock was past the deadline at the work's end
	proofSettled              // the service has answered, or no work has relied on the lease
	proofMissing              // the service has revealed a loss
)

type releaseState uint8

const (
	releaseAllowed releaseState = iota
	releaseAtClose              // see keepUntilClose
	releaseBegun                // by the holder or by Close
)

// loss returns why the lease is lost, or nil.
func (s *leaseState) loss() error { return cmp.Or(s.lost, s.missing) }

func (s *leaseState) awaitsProof() bool { return s.proof == proofAwaited || s.proof == proofOverslept }

// needsConfirmation reports whether only the service can tell if the lease has lasted. An expiry is
// the client's own decision, and force may follow the revocation of a job, which changes its outcome.
func (l *Lease) needsConfirmation() bool {
	return l.state.awaitsProof() && (l.state.use != useLost || l.group != nil && l.wasOnlyStopped())
}

// wasOnlyStopped reports whether a revocation or Close has left the lock to the work for now.
func (l *Lease) wasOnlyStopped() bool {
	return l.state.use == useLost && !errors.Is(l.state.lost, errUnprotected)
}

// checkOutlasted notes whether work that was only told to stop has gone on past the deadline.
func (l *Lease) checkOutlasted() {
	if l.wasOnlyStopped() && !time.Now().Before(l.deadline) {
		l.state.lost = fmt.Errorf("%w, and the work went on past its deadline: %w", l.state.lost, errUnprotected)
	}
}

// mayHaveOutlivedWork reports whether the service may have expired the lease after its work.
func (l *Lease) mayHaveOutlivedWork() bool {
	return !time.Now().Before(l.deadline) && l.state.proof != proofOverslept
}

// stop leaves useHeld, and cancels the contexts of the lease and its group. It does nothing in
// another state.
func (l *Lease) stop(next useState, cause error) {
	if l.state.use != useHeld {
		return
	}
	l.checkWallClock()
	l.state.use = next
	if next != useFinished {
		l.state.lost = l.lossError(cause)
		defer l.logLoss(cause) // last, because the log may be slow
	}
	reason := cmp.Or(l.state.lost, cause)
	l.cancel(reason)
	if l.group != nil {
		l.group.cancel(reason)
	}
	if errors.Is(cause, ErrRevoked) {
		l.session.stopJob(reason)
	}
}

// ended records that the service no longer has the lease. After the grant, the service never moves
// an expiry earlier, and the local deadline precedes it. Before that deadline, the cause can
// therefore only be a forced revocation (N4).
func (l *Lease) ended() {
	l.checkExpiry()
	// A context that is already canceled cannot report the revocation, so Close has to.
	if l.state.use != useHeld && (!errors.Is(l.state.lost, ErrRevoked) || l.needsConfirmation()) {
		l.wasMissing(errRevokedByForce)
	}
	l.stop(useLost, errRevokedByForce)
	l.remove()
}

// checkWallClock notes whether a lease whose work ends now has expired during a suspension. The
// wall clock can also be set, so it counts only if the service does not confirm the lease.
func (l *Lease) checkWallClock() {
	c := l.session.client
	// A lease with Once is stopped only after the attempt to record it, long after its work.
	endsNow := l.state.use == useHeld && (l.group == nil || !l.group.workEnded)
	if endsNow && l.state.proof == proofAwaited && !c.alone &&
		l.usable() > 0 && c.wallClock().After(l.deadline.Round(0)) {
		l.state.proof = proofOverslept
	}
}

// confirm applies a response that says whether the lease's session still had the lease.
func (l *Lease) confirm(held bool) {
	if !held {
		l.wasMissing(errRevokedByForce)
	}
	if l.state.awaitsProof() {
		l.state.proof = proofSettled
	}
}

// wasMissing records a loss for the given cause, unless the lease may have expired after its work.
func (l *Lease) wasMissing(cause error) {
	if !l.state.awaitsProof() || l.mayHaveOutlivedWork() {
		return
	}
	s := l.session
	l.state.proof = proofMissing
	l.state.missing = l.lossError(cause)
	l.stop(useFinished, l.state.missing)
	s.unreported = append(s.unreported, l)
	if errors.Is(cause, ErrRevoked) {
		s.stopJob(l.state.missing)
	} else if s.running != nil {
		s.running.cancel(l.state.missing)
	}
	l.logLoss(cause)
}

// keepUntilClose prevents any release of the lease, even at its deadline, so that its lock passes
// on only when the job closes its session.
//
// The record of Once must reach the service before the next job is granted the lock, because that
// job is skipped only if its value is recorded by then (N14). An outage can delay the record beyond
// the local deadline, while the service still has the lease. A release would then race with the
// record, and the next job would repeat the work if the release won.
func (l *Lease) keepUntilClose() { l.state.release = max(l.state.release, releaseAtClose) }

// beginRelease reports whether this is the lease's first release.
func (l *Lease) beginRelease() bool {
	first := l.state.release != releaseBegun
	l.state.release = releaseBegun
	return first
}

// lossError returns the error for a loss. Close and an operator's ordinary revocation only tell the
// work to stop, and leave it its lock meanwhile.
func (l *Lease) lossError(cause error) error {
	kind := errUnprotected
	if cause == ErrClosed || cause == ErrRevoked {
		kind = ErrLeaseLost
	}
	return fmt.Errorf("lock %q, token %d: %w: %w", l.Lock(), l.Token(), kind, cause)
}

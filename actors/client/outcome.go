package client

import (
	"context"
	"errors"
	"time"

	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// This file decides how a job has ended. The request that closes the job's session carries that
// outcome, and the service records it (A6).

// reportOutcome gives the job's session the outcome to close with. err is the job's error so far.
func (r *runner) reportOutcome(ctx context.Context, err error) {
	outcome := &pb.Outcome{Kind: r.outcomeKind(ctx, err)}
	if r.job.OnEnd != nil {
		r.job.OnEnd(outcome, err)
	}
	s := r.session
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.closing {
		s.outcome = outcome
	}
}

// outcomeKind returns zero if the job has no outcome. The work's own error can match anything, such
// as the loss of a nested job, so it only shows that the work has not succeeded.
func (r *runner) outcomeKind(ctx context.Context, err error) pb.OutcomeKind {
	switch {
	case !r.returned:
		return pb.OutcomeKind_OUTCOME_KIND_PANICKED
	case r.result.Skipped:
		return pb.OutcomeKind_OUTCOME_KIND_UNSPECIFIED
	case !r.result.Started:
		return r.outcomeOfWait(err)
	case err == nil && !errors.Is(r.session.jobStopCause(), ErrRevoked):
		return pb.OutcomeKind_OUTCOME_KIND_SUCCEEDED
	case r.lost != nil && !isOrderlyStop(r.lost):
		return pb.OutcomeKind_OUTCOME_KIND_LEASE_LOST
	case r.lost != nil || r.stopped(ctx) != nil:
		return pb.OutcomeKind_OUTCOME_KIND_CANCELED
	}
	return pb.OutcomeKind_OUTCOME_KIND_FAILED
}

// outcomeOfWait is like outcomeKind, for a job whose work has never begun.
func (r *runner) outcomeOfWait(err error) pb.OutcomeKind {
	busy := errors.Is(err, ErrLocked) || fullQuota(err) != nil
	refused := (busy || errors.Is(err, ErrReplaced)) && !isContextError(err)
	switch {
	case refused || r.job.WaitContext.Err() != nil:
		return pb.OutcomeKind_OUTCOME_KIND_UNSPECIFIED
	case errors.Is(err, context.DeadlineExceeded):
		return pb.OutcomeKind_OUTCOME_KIND_FAILED
	case errors.Is(err, context.Canceled) || errors.Is(err, ErrRevoked) || errors.Is(err, ErrClosed):
		return pb.OutcomeKind_OUTCOME_KIND_CANCELED
	}
	return pb.OutcomeKind_OUTCOME_KIND_FAILED
}

// isOrderlyStop reports whether a loss only told the work to stop, and left it its locks meanwhile.
func isOrderlyStop(lost error) bool {
	return errors.Is(lost, ErrClosed) || errors.Is(lost, ErrRevoked) && !errors.Is(lost, errRevokedByForce)
}

// closeRequest returns the request that ends the session. leases and expired are from beginClose.
// All releases must have been acknowledged, because their responses can reveal a loss.
func (s *Session) closeRequest(leases []*Lease, expired bool) *pb.CloseSessionRequest {
	s.mu.Lock()
	defer s.mu.Unlock()
	req := &pb.CloseSessionRequest{SessionId: s.id, Expired: expired}
	kind := s.outcome.GetKind()
	if kind == pb.OutcomeKind_OUTCOME_KIND_UNSPECIFIED {
		return req
	}
	req.Outcome = s.outcome
	if kind != pb.OutcomeKind_OUTCOME_KIND_SUCCEEDED {
		return req
	}
	if len(s.unreported) > 0 {
		req.Outcome = &pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_KIND_LEASE_LOST}
		return req
	}
	for _, l := range s.unconfirmed(leases) {
		// Any other lease may have expired after its work, which does not fail the job.
		if time.Now().Before(l.deadline) || l.overslept {
			req.HeldLeases++
		}
	}
	return req
}

package transport

import (
	"errors"
	"fmt"
	"time"

	"github.com/leasekeeper/lkactor/actors/internal/timing"
	"github.com/leasekeeper/lkactor/sequencer/pb"
	"github.com/leasekeeper/lkactor/sequencer/request"
)

// This file decides whether a failed attempt is repeated, and when. Any request may be repeated if
// the failure proves that it had no effect. If the outcome is unknown, only an idempotent one may.
// A rejection ends the call, unless waiting or another member can cure it.

const (
	// A failed attempt is retried after a backoff that doubles within this range.
	minBackoff = 5 * time.Millisecond
	maxBackoff = 250 * time.Millisecond
	// maxDoublings limits how often a pause doubles: the one after an overloaded service has
	// refused the request, and the one before a call tries yet another connection.
	maxDoublings = 3
	// maxOverloadPause limits the pause that an overloaded service can ask for.
	maxOverloadPause = time.Minute
	// After this many refusals, the client tries another member, which may have CPU to spare.
	refusalsPerMember = 3
	// rejectionGrace is how long a call is retried while the endpoints reject the client, because
	// credentials may be rotating or a proxy reloading.
	rejectionGrace = 15 * time.Second
)

// finalError returns the error with which a failed attempt ends the call, or nil to retry. The
// caller must hold mu.
func (c *Call) finalError(err error, latest bool) error {
	if hadNoEffect(err) || isOverload(err) {
		return nil
	}
	detail, isRejection := errors.AsType[*pb.Error](err)
	embedded := c.client.network == nil
	stopped := detail.GetReason() == pb.Reason_REASON_STOPPED
	unknown := !isRejection || detail.Reason == pb.Reason_REASON_OUTCOME_UNKNOWN
	if stopped && embedded {
		err = rejectedError{detail}
	}

	switch {
	case (unknown || stopped) && !idempotent(c.req):
		return fmt.Errorf("%w: %w", ErrOutcomeUnknown, err)
	case unknown, stopped && !embedded: // another server can take over, unlike another engine
		return nil
	case isClientRejected(err) && !embedded:
		// The latest attempt starts only once the earlier ones have had their time.
		triedOthers := c.race == nil || (latest && c.race.triedAll())
		if !c.isRejected(err) || !triedOthers {
			return nil
		}
		if c.rejected.IsZero() {
			c.rejected = time.Now()
		}
		if time.Since(c.rejected) < c.rejectionGrace {
			return nil
		}
	}
	return rejectedError{detail}
}

// isRejected reports whether err rejects the client, and is not just the opinion of a few
// endpoints. The caller must hold mu.
func (c *Call) isRejected(err error) bool {
	return isClientRejected(err) && (c.race == nil || mostReject(c.client.network.currentEndpoints(), c.race.failures))
}

// retryLater schedules the next attempt after attempt n has failed. The caller must hold mu.
func (c *Call) retryLater(n int, err error) {
	pause := min(backoff(n), c.retryAfter)
	stay := isOverload(err) // a limit of this user, which another member has too
	if least := min(retryAfterOf(err), maxOverloadPause); least > 0 {
		// A refusal costs an overloaded service about as much as a keepalive, so the pause doubles.
		c.refusals++
		pause = timing.Jitter(least << min(c.refusals, maxDoublings))
		stay = c.refusals%refusalsPerMember != 0
		if c.OnRetryAfter != nil {
			c.OnRetryAfter(rpcError(err))
		}
	}
	if c.race != nil {
		c.race.repeat = stay
	}
	c.schedule(pause)
}

// idempotent reports whether req may be repeated after an unknown outcome. A write may not, because
// a late duplicate could overwrite a later write with the same token (N12).
func idempotent(req *pb.Request) bool {
	return !request.Is(req, request.NotIdempotent)
}

// backoff returns a jittered delay to follow the nth failure, counting from 1.
func backoff(n int) time.Duration {
	d := minBackoff
	for ; n > 1 && d < maxBackoff; n-- {
		d = min(2*d, maxBackoff)
	}
	return timing.Jitter(d)
}

// needsFailover reports whether another endpoint or a new connection might avoid err.
func needsFailover(err error) bool {
	if err == nil || retryAfterOf(err) > 0 {
		return false
	}
	// The reason is unspecified if the error is not a rejection, such as a lost connection.
	switch ReasonOf(err) {
	case pb.Reason_REASON_UNSPECIFIED, pb.Reason_REASON_NOT_LOGGED, pb.Reason_REASON_OUTCOME_UNKNOWN,
		pb.Reason_REASON_STOPPED, pb.Reason_REASON_UNAUTHENTICATED:
		return true
	}
	return false
}

// isLeaderless reports whether err comes from a member that could not reach a leader.
func isLeaderless(err error) bool {
	reason := ReasonOf(err)
	return needsFailover(err) && (reason == pb.Reason_REASON_NOT_LOGGED || reason == pb.Reason_REASON_OUTCOME_UNKNOWN)
}

// hadNoEffect reports whether err proves that the service has not acted on a request, so that even
// a write may be repeated. The service acts only on what is in its log, so NOT_LOGGED is such a
// proof (A3).
func hadNoEffect(err error) bool {
	_, notSent := errors.AsType[notSentError](err)
	return notSent || ReasonOf(err) == pb.Reason_REASON_NOT_LOGGED
}

// isRefusal reports whether a working service has turned a request away because it is busy.
func isRefusal(err error) bool { return isOverload(err) || retryAfterOf(err) > 0 }

// isClientRejected reports whether an endpoint rejected the client without examining the request.
// That is usually a misconfiguration, but also happens while credentials rotate or a proxy reloads.
func isClientRejected(err error) bool {
	return ReasonOf(err) == pb.Reason_REASON_UNAUTHENTICATED || errors.Is(err, ErrIncompatible)
}

// isOverload reports whether err comes from a limit on concurrent work. A retry can succeed after
// such an error, unlike after exceeding a quota on stored state.
func isOverload(err error) bool {
	detail, _ := errors.AsType[*pb.Error](err)
	return detail.GetTransient()
}

// retryAfterOf returns how long an overloaded service has asked the client to wait, or 0.
func retryAfterOf(err error) time.Duration {
	detail, _ := errors.AsType[*pb.Error](err)
	return detail.GetRetryAfter().AsDuration()
}

package server

import (
	"context"
	"time"

	"github.com/leasekeeper/lkactor/sequencer/pb"
)

const (
	// leaderWait is how long a unary call waits for an election to finish. Batch does not wait.
	leaderWait = 3 * time.Second
	// The pause between the attempts of a waiting call doubles within this range.
	minRetryDelay = 20 * time.Millisecond
	maxRetryDelay = 500 * time.Millisecond
)

// retryNotLogged calls try again as long as it fails with REASON_NOT_LOGGED, which guarantees that
// the attempt had no effect. It gives up after leaderWait and returns the last error.
func (s *Server) retryNotLogged(ctx context.Context, try func() error) error {
	deadline := time.Now().Add(leaderWait)
	retries := s.newBackoff()
	for {
		err := try()
		if err == nil || asError(err).Reason != pb.Reason_REASON_NOT_LOGGED {
			return err
		}
		if !retries.wait(ctx, deadline) {
			return err
		}
	}
}

// A backoff paces the attempts of one call. During an election, a whole fleet's calls wait on the
// remaining members, and polling would take the CPU that the election needs. A change of leader
// ends the pause, so long pauses do not prolong the outage.
type backoff struct {
	server        *Server
	delay         time.Duration
	leaderChanged <-chan struct{} // nil without a journal
}

// newBackoff must be called before the first attempt, so that no change of leader is missed.
func (s *Server) newBackoff() backoff {
	b := backoff{server: s, delay: minRetryDelay}
	if s.config.Journal != nil {
		_, changed := s.config.Journal.WatchLeader()
		b.leaderChanged = changed.Done()
	}
	return b
}

// wait waits until the next attempt is due, which is at the deadline at the latest. It returns
// false if the deadline has passed already, or if the call, the server or the engine ends first.
func (b *backoff) wait(ctx context.Context, deadline time.Time) bool {
	remaining := time.Until(deadline)
	if remaining <= 0 {
		return false
	}
	select {
	case <-time.After(min(b.delay, remaining)):
		b.delay = min(2*b.delay, maxRetryDelay)
		return true
	case <-b.leaderChanged:
		*b = b.server.newBackoff()
		return true
	case <-ctx.Done():
		return false
	case <-b.server.stopping.Done():
		return false
	case <-b.server.engine.Done():
		return false
	}
}

package server

import (
	"context"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// This file hides short elections from clients. A call that had no effect, because the member knew
// no leader, is repeated on the server for a few seconds before it fails.

const (
	// leaderWait is how long a unary call waits for an election to finish. Batch does not wait.
	leaderWait = 3 * time.Second
	// readyPollInterval is how often the server checks on behalf of all waiting calls.
	readyPollInterval = 10 * time.Millisecond
	// While the member is ready, the pause between the attempts of a call doubles within this range.
	minRetryDelay = 20 * time.Millisecond
	maxRetryDelay = 500 * time.Millisecond
	// A member that is catching up is not ready but can forward, so calls still try now and then.
	unreadyRetryDelay = time.Second
)

// retryNotLogged calls try again as long as it fails with REASON_NOT_LOGGED, which guarantees that
// the attempt had no effect. It gives up after leaderWait, or at once if the service is overloaded,
// and returns the last error.
func (s *Server) retryNotLogged(ctx context.Context, try func() error) error {
	deadline := time.Now().Add(leaderWait)
	retries := s.newBackoff()
	for {
		err := try()
		if err == nil {
			return nil
		}
		if e := asError(err); e.Reason != pb.Reason_REASON_NOT_LOGGED || e.RetryAfter != nil {
			return err
		}
		if !retries.wait(ctx, deadline) {
			return err
		}
	}
}

// A backoff paces the attempts of one call. During an election, a whole fleet's calls wait on the
// remaining members, and retrying them would take the CPU that the election needs. They therefore
// wait together until the member is ready again.
type backoff struct {
	server *Server
	delay  time.Duration
}

func (s *Server) newBackoff() backoff { return backoff{server: s, delay: minRetryDelay} }

// wait waits until the next attempt is due, which is at the deadline at the latest. It returns
// false if the deadline has passed already, or if the call, the server or the engine ends first.
func (b *backoff) wait(ctx context.Context, deadline time.Time) bool {
	pause := time.Until(deadline)
	if pause <= 0 {
		return false
	}
	var ready <-chan singleflight.Result
	if b.server.ready() != nil {
		pause = min(pause, unreadyRetryDelay)
		ready = b.server.recovery.DoChan("", b.server.awaitReady)
	} else {
		pause = min(pause, b.delay)
		b.delay = min(2*b.delay, maxRetryDelay)
	}
	select {
	case <-time.After(pause):
		return true
	case <-ready:
		return true
	case <-ctx.Done():
		return false
	case <-b.server.stopping.Done():
		return false
	case <-b.server.engine.Done():
		return false
	}
}

// awaitReady returns when the member is ready or the server stops, and after leaderWait at the
// latest.
func (s *Server) awaitReady() (any, error) {
	ctx, cancel := context.WithTimeout(s.stopping, leaderWait)
	defer cancel()
	for s.ready() != nil && ctx.Err() == nil {
		select {
		case <-time.After(readyPollInterval):
		case <-ctx.Done():
		}
	}
	return nil, nil
}

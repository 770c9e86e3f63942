package client

import (
	"context"
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/leasekeeper/lkactor/actors/client/transport"
	"github.com/leasekeeper/lkactor/actors/internal/timing"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// maxPoll is the longest time for which the service parks an acquire (A2).
const maxPoll = 20 * time.Second

// Acquire waits for a lock and returns a lease, which the caller must release. Waiters are served
// in the order of their arrival. Concurrent calls on one session take turns.
//
// ctx limits only the wait. Once ctx is done, Acquire returns and withdraws the request in the
// background. The error matches ctx.Err(), and after a deadline also [ErrLocked] if the service has
// recently reported the request as queued.
//
// Acquire returns [ErrAlreadyHeld] instead of waiting for a session that encloses the call. That is
// the session of a lease or group from whose context ctx is derived, as inside [Client.WithLock],
// or that of a parent "lkactor run" or "lkactor acquire".
//
// A shared lease cannot be upgraded. Release it, acquire the lock exclusively, and read again,
// because another session may have written in between.
//
// Errors are of type [*AcquireError]. They include [ErrDeadlock], [ErrAlreadyHeld], [ErrRevoked],
// [ErrReplaced], [ErrSessionNotFound], and [ErrLeaseLost] if the lease was lost before the grant
// arrived.
func (s *Session) Acquire(ctx context.Context, lock string, opts ...Option) (*Lease, error) {
	return s.acquireOne(ctx, Lock(lock, opts...), s.acquire)
}

// acquireOne calls acquire for a claim that is not among the Locks of a job.
func (s *Session) acquireOne(
	ctx context.Context, c Claim, acquire func(context.Context, *acquisition) (*Lease, error),
) (*Lease, error) {
	if err := c.checkWithoutWork(); err != nil {
		return nil, err
	}
	w := s.client.newWait(s.name, s.ttl)
	l, err := acquire(ctx, &acquisition{Claim: c, wait: w})
	if err != nil {
		return nil, w.blame(err)
	}
	w.succeeded(l)
	return l, nil
}

// An acquisition is one numbered request for a lock, with all its polls.
type acquisition struct {
	Claim
	wait *wait
	// try makes the request fail instead of waiting, without counting as a refusal (N15).
	try bool
	// onStall, if not nil, is called once, when the request has stayed at one position for patience.
	// An error ends the request.
	onStall func(context.Context) error
	// impatient makes the request count as stalled even while its queue moves.
	impatient bool

	position uint32    // in the queue, as of the last poll that found it there
	moved    time.Time // when it was sent, or first found at that position
}

// request returns the request for a.
func (a *acquisition) request(sessionID string, seq uint64) *pb.AcquireRequest {
	req := a.Claim.request(sessionID, seq)
	if a.try {
		req.NoWait = true
		req.WillWait = true
	} else if a.wait.busyLock != "" {
		req.Waited = optionalDuration(time.Since(a.wait.start))
	}
	return req
}

// limit shortens the timeout of a poll, so that it returns when there is something to do.
func (a *acquisition) limit(timeout time.Duration) time.Duration {
	if a.onStall != nil {
		timeout = min(timeout, max(0, patience-time.Since(a.moved)))
	}
	return a.wait.limit(a.Claim, timeout)
}

// queued handles a response that has found the request in its queue.
func (a *acquisition) queued(ctx context.Context, resp *pb.AcquireResponse) error {
	a.wait.queued(a.Claim, resp)
	if resp.Position != a.position && !a.impatient {
		a.moved = time.Now()
	}
	a.position = resp.Position
	onStall := a.onStall
	if onStall == nil || time.Since(a.moved) < patience {
		return nil
	}
	a.onStall = nil
	return onStall(ctx)
}

func (s *Session) acquire(ctx context.Context, a *acquisition) (*Lease, error) {
	if err := s.takeTurn(ctx); err != nil {
		return nil, &AcquireError{Lock: a.lock, Err: err}
	}
	defer func() { <-s.turn }()
	a.moved = time.Now()
	defer s.recordWait(a.moved) // only during the turn, so that concurrent calls count once

	l, last, err := s.awaitGrant(ctx, a)
	if err != nil {
		err = &AcquireError{Lock: a.lock, Response: last, Err: err}
		last = new(pb.AcquireResponse)
	}
	if a.position > 0 {
		a.wait.notify(a.Claim, last)
	}
	return l, err
}

// heldMode returns the mode of the session's lease on lock, or zero if it knows of none.
func (s *Session) heldMode(lock string) pb.Mode {
	s.mu.Lock()
	defer s.mu.Unlock()
	if l := s.leases[lock]; l != nil {
		return l.granted.Mode
	}
	return pb.Mode_MODE_UNSPECIFIED
}

func (s *Session) nextSeq() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.seq++
	return s.seq
}

// takeTurn waits until no acquire is in progress and all cleanups are acknowledged (step 3). If it
// returns nil, the caller must end its turn by receiving from s.turn.
func (s *Session) takeTurn(ctx context.Context) error {
	if ctx.Err() != nil {
		return timing.ContextError(ctx)
	}
	select {
	case s.turn <- struct{}{}:
	case <-ctx.Done():
		return timing.ContextError(ctx)
	case <-s.Done():
		return s.Err()
	}
	// Send the pending cleanups again instead of waiting for their background retries, so that the
	// caller sees errors such as ErrPermissionDenied.
	for _, req := range s.pendingCleanups() {
		if _, err := s.cleanUp(ctx, req); err != nil {
			<-s.turn
			return err
		}
	}
	return nil
}

// awaitGrant polls until the request has a final status (steps 3 and 4). If it stops polling before
// that, it cancels the request (step 9). It also returns the last response, if any.
func (s *Session) awaitGrant(ctx context.Context, a *acquisition) (l *Lease, last *pb.AcquireResponse, err error) {
	req := a.request(s.id, s.nextSeq())
	final := false
	defer func() {
		if !final {
			s.cancelAcquire(req.Seq)
		}
	}()

	enclosing := s.enclosingSessions(ctx)
	needsHolders := a.onWait != nil || len(enclosing) > 0
	timeout := s.firstPollTimeout(ctx, needsHolders)
	lateGrants := 0
	for {
		r, err := s.sendPoll(ctx, req, a.limit(timeout))
		if err != nil {
			return nil, last, err
		}
		timeout = s.pollTimeout()

		last = r.GetAcquire()
		switch last.GetStatus() {
		case pb.AcquireStatus_ACQUIRE_STATUS_QUEUED:
			if err := s.client.checkNotNested(ctx, enclosing, req, last); err != nil {
				return nil, last, err
			}
			enclosing = nil // one check is enough
			if err := a.queued(ctx, last); err != nil {
				return nil, last, err
			}
		case pb.AcquireStatus_ACQUIRE_STATUS_LOCKED:
			final = true
			if err := s.client.checkNotNested(ctx, enclosing, req, last); err != nil {
				return nil, last, fmt.Errorf("%w: %w", ErrLocked, err)
			}
			return nil, last, ErrLocked
		case pb.AcquireStatus_ACQUIRE_STATUS_GRANTED:
			l, err = s.addLease(s.leaseParent(ctx), req, last.Lease, r.Sent)
			if err != nil {
				return nil, last, err
			}
			if l != nil {
				final = true
				return l, last, nil
			}
			// The response is too old to prove that the lease is still held, so poll again.
			lateGrants++
			if lateGrants == maxSlowAttempts {
				return nil, last, fmt.Errorf("%w: its TTL keeps passing before the response arrives", ErrLeaseLost)
			}
		case pb.AcquireStatus_ACQUIRE_STATUS_ENDED:
			// final is still false, so the deferred function cancels the request. That clears the
			// minimum hold of this lease, which was never used (N10).
			return nil, last, fmt.Errorf("%w: it ended before the grant arrived", ErrLeaseLost)
		case pb.AcquireStatus_ACQUIRE_STATUS_ALREADY_HELD:
			final = true
			const upgrade = "release it, acquire the lock exclusively, and read again"
			return nil, last, alreadyHeld("this session", upgrade, s.heldMode(req.Lock), req.Mode)
		case pb.AcquireStatus_ACQUIRE_STATUS_REPLACED:
			final = true
			return nil, last, replacedError(req.Latest, last)
		default:
			err, known := statusErrors[last.GetStatus()]
			if !known {
				return nil, last, fmt.Errorf("unknown acquire status %v", last.GetStatus())
			}
			final = true
			return nil, last, err
		}
	}
}

var statusErrors = map[pb.AcquireStatus]error{
	pb.AcquireStatus_ACQUIRE_STATUS_DEADLOCK: ErrDeadlock,
	pb.AcquireStatus_ACQUIRE_STATUS_CANCELED: ErrRevoked,
	pb.AcquireStatus_ACQUIRE_STATUS_DONE:     errDone,
}

// firstPollTimeout returns how long the first poll may be parked. The client learns who holds the
// lock only when a poll returns, so the timeout is shortened in two cases. It is zero if the caller
// needs to know at once. If ctx has a deadline, it is at most half of the remaining time, so that
// the error can name the holders.
func (s *Session) firstPollTimeout(ctx context.Context, atOnce bool) time.Duration {
	if atOnce {
		return 0
	}
	if deadline, ok := ctx.Deadline(); ok {
		return min(s.pollTimeout(), max(0, time.Until(deadline)/2))
	}
	return s.pollTimeout()
}

// pollTimeout returns how long the service parks an acquire by default (A2).
func (s *Session) pollTimeout() time.Duration { return min(s.ttl/3, maxPoll) }

// sendPoll runs one Acquire call, which the service parks for at most the given time. The call is
// retried early if a keepalive response shows that the request's status has changed (step 6).
func (s *Session) sendPoll(ctx context.Context, req *pb.AcquireRequest, parked time.Duration) (transport.Reply, error) {
	if req.NoWait {
		parked = 0
	} else if parked < s.pollTimeout() {
		req = proto.CloneOf(req)
		req.PollTimeout = durationpb.New(parked)
	}
	c := s.client.transport.NewCall(s.ctx, &pb.Request{Op: &pb.Request_Acquire{Acquire: req}}, s.retryAfter())
	c.Parked = parked
	s.mu.Lock()
	s.poll = c
	s.mu.Unlock()

	r, err := s.run(ctx, c)

	s.mu.Lock()
	defer s.mu.Unlock()
	s.poll = nil
	s.checkDeadlock(req.Seq, r.GetAcquire().GetStatus())
	return r, err
}

func (s *Session) cancelAcquire(seq uint64) {
	cancel := &pb.CancelAcquireRequest{SessionId: s.id, Seq: seq}
	req := &pb.Request{Op: &pb.Request_CancelAcquire{CancelAcquire: cancel}}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.cleanups = append(s.cleanups, req)
	s.cleanUpInBackground(req)
}

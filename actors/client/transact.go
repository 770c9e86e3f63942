package client

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// The range of a deadlock victim's backoff, before jitter.
const (
	minVictimBackoff = 40 * time.Millisecond
	maxVictimBackoff = 5 * time.Second
)

// manyAborts is the number of aborts in a row at which a deadlock victim logs a warning.
const manyAborts = 10

// Transact calls fn with an empty group, to which fn adds locks in any order, and releases the
// group when fn returns or panics. The context passed to fn is the group's, derived from ctx.
// Closing the session or the client cancels it too. fn may release a lease early and go on; see
// [Group].
//
// If fn fails after the session became a deadlock victim, Transact calls fn again, until ctx is
// done. The session keeps its age, so newer sessions cannot starve it. Nothing is rolled back, so
// all of fn must be safe to repeat, including any part under a lock that it had already released.
// The minimum hold of such a lock is cleared. In all other cases Transact returns the error of fn,
// joined with [ErrLeaseLost] if a lease is known to have been lost.
//
// Hundreds of transactions that compete for the same locks abort each other again and again. Run
// fewer at once, for example by acquiring a semaphore (see [Limit]) first. The client logs a
// warning at a transaction's tenth abort.
func (s *Session) Transact(ctx context.Context, fn func(context.Context, *Group) error) error {
	return s.transact(ctx, fn, func(g *Group) error { return g.finish(ctx, false) })
}

// TransactAndClose is like [Session.Transact], but passes the locks on by closing the session.
// Prefer it for a session's last work, because it also reports a forced revocation that no
// keepalive has revealed yet. A failure to close is not reported, except by another call of
// [Session.Close].
func (s *Session) TransactAndClose(ctx context.Context, fn func(context.Context, *Group) error) error {
	defer func() { _ = s.Close() }() // in case ctx ends the retries
	return s.transact(ctx, fn, func(*Group) error {
		if err := s.Close(); errors.Is(err, ErrLeaseLost) {
			return err
		}
		return nil
	})
}

// transact implements Transact. After the last call of fn, it calls finish, which must pass the
// locks on and return the losses that it discovers.
func (s *Session) transact(
	ctx context.Context, fn func(context.Context, *Group) error, finish func(*Group) error,
) error {
	for attempt := 1; ; attempt++ {
		retry, err := s.transactOnce(ctx, fn, finish)
		if !retry {
			return err
		}
		s.logAbort(attempt, err)
		if !s.pause(ctx, victimBackoff(attempt)) {
			return fmt.Errorf("%w (last attempt: %w)", contextError(ctx), err)
		}
	}
}

// logAbort is called after the nth abort in a row. It logs one warning, when n reaches manyAborts.
func (s *Session) logAbort(n int, err error) {
	if n != manyAborts {
		return
	}
	s.jobLog.Warn("a job has been a deadlock victim many times in a row; run fewer jobs at once, "+
		"with a count in the scheduler or a semaphore among the locks taken first",
		"session", s.name, "aborts", n, "error", err)
}

// pause is like sleep, but counts as a wait of the session.
func (s *Session) pause(ctx context.Context, d time.Duration) bool {
	defer s.recordWait(time.Now())
	return sleep(ctx, d)
}

// victimBackoff returns a jittered delay to follow the nth deadlock, counting from 1.
//
// If thousands of victims return faster than the queues drain, most of them become victims again,
// so the delay must be able to grow to seconds. It grows with the square of n, because doubling
// would leave the last victims asleep long after the queues have emptied.
func victimBackoff(n int) time.Duration {
	n = min(n, 1000) // avoids an overflow
	return jitter(min(time.Duration(n*n)*minVictimBackoff, maxVictimBackoff))
}

func (s *Session) transactOnce(
	ctx context.Context, fn func(context.Context, *Group) error, finish func(*Group) error,
) (retry bool, err error) {
	g := s.newGroup(ctx)
	if err := s.beginFunction(g); err != nil {
		g.cancel(err)
		return false, err
	}
	defer func() {
		lost := g.stop()
		err = joinLoss(err, lost)
		s.endFunction(g)
		if retry {
			// Otherwise the next attempt would wait for the minimum holds of this one.
			g.clearMinHolds()
			_ = g.finish(ctx, false) // the loss is known
			return
		}
		lost = finish(g)
		err = joinLoss(err, lost)
	}()
	err = fn(g.ctx, g)
	victim := errors.Is(context.Cause(g.ctx), ErrDeadlock)
	return err != nil && victim, err
}

// beginFunction makes Close wait until endFunction is called with the same group.
func (s *Session) beginFunction(g *Group) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closing {
		return ErrClosed
	}
	if s.running == nil {
		s.running = make(map[*Group]struct{})
	}
	s.running[g] = struct{}{}
	return nil
}

func (s *Session) endFunction(g *Group) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.running, g)
	if len(s.running) == 0 && s.idle != nil {
		close(s.idle)
	}
}

// joinLoss adds the loss of a lease, if any, to the error of the work done under it.
func joinLoss(err, lost error) error {
	if lost == nil || errors.Is(err, ErrLeaseLost) {
		return err
	}
	return errors.Join(err, lost)
}

package runs

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/leasekeeper/lkactor/actors/internal/timing"
)

// StallInterval is how long a limiter must release no permit before the tasks that wait for a
// permit suspect a deadlock, and release their locks.
const StallInterval = 250 * time.Millisecond

var errStalled = errors.New("the transactions that hold the permits are waiting for a lock")

// A Limiter hands out a fixed number of permits, in the order in which callers ask for them. It is
// safe for concurrent use.
type Limiter struct {
	permits  chan struct{}
	released atomic.Int64
	maxHold  time.Duration // if not zero, Do releases its permit after this time
	overdue  atomic.Int64  // the number of current calls of Do that have exceeded maxHold

	waiting atomic.Int64 // the number of current calls of AcquireUnlessStalled

	mu      sync.Mutex
	stalled chan struct{} // is closed by a stall; nil while no timer is watching for one
}

// NewLimiter returns a limiter with n permits.
func NewLimiter(n int) *Limiter { return &Limiter{permits: make(chan struct{}, n)} }

// Do waits for a permit and calls fn. If ctx is done first, Do returns an error without calling fn.
// A limiter for brief queries may release the permit before a slow fn returns.
func (l *Limiter) Do(ctx context.Context, fn func() error) error {
	if err := l.acquire(ctx, nil); err != nil {
		return err
	}
	if l.maxHold == 0 {
		defer l.Release()
		return fn()
	}
	release := sync.OnceFunc(l.Release)
	defer release()
	timer := time.AfterFunc(l.maxHold, func() {
		if l.overdue.Add(1) <= maxOverdue {
			release()
		}
	})
	defer func() {
		if !timer.Stop() {
			l.overdue.Add(-1)
		}
	}()
	return fn()
}

// AcquireUnlessStalled waits for a permit and takes it. It returns an error if ctx is done first, or
// if the limiter stalls. It has stalled if it has released no permit for [StallInterval], and
// lockWaits is not zero. All callers must pass the same lockWaits.
func (l *Limiter) AcquireUnlessStalled(ctx context.Context, lockWaits *atomic.Int64) error {
	l.waiting.Add(1)
	defer l.waiting.Add(-1)
	l.mu.Lock()
	if l.stalled == nil {
		l.stalled = make(chan struct{})
		l.watch(lockWaits)
	}
	stalled := l.stalled
	l.mu.Unlock()
	return l.acquire(ctx, stalled)
}

// watch checks for a stall until no caller is waiting. Thousands of tasks may be waiting, so they
// share this one timer.
func (l *Limiter) watch(lockWaits *atomic.Int64) {
	released := l.released.Load()
	time.AfterFunc(StallInterval, func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		hasStalled := l.released.Load() == released && lockWaits.Load() > 0
		if l.waiting.Load() > 0 && !hasStalled {
			l.watch(lockWaits)
			return
		}
		close(l.stalled)
		l.stalled = nil
	})
}

func (l *Limiter) acquire(ctx context.Context, stalled <-chan struct{}) error {
	select {
	case l.permits <- struct{}{}:
		return nil
	case <-stalled:
		return errStalled
	case <-ctx.Done():
		return timing.ContextError(ctx)
	}
}

// Release returns a permit. The caller must call it once after each successful
// AcquireUnlessStalled.
func (l *Limiter) Release() {
	l.released.Add(1)
	<-l.permits
}

// IsFull reports whether a caller would wait.
func (l *Limiter) IsFull() bool { return len(l.permits) == cap(l.permits) }

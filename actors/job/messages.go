package job

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/leasekeeper/lkactor/actors/client"
)

// Acquire requests a lock, as [client.Session.Acquire] does. The response is [Granted] or [Failed].
// It goes to the sender if there is one, and otherwise to the job. Requests are handled one at a
// time, in order; if 1,024 are pending, another fails with [client.ErrLimitExceeded].
//
// If the sender is a future and it times out, the request is withdrawn and leaves no lease behind.
// Acquire is the only request that suits RequestFuture, because the others get no response when
// they succeed.
type Acquire struct {
	Lock    string
	Options []client.Option
	// Timeout limits the wait, counted from when the previous request is done. Zero means no limit.
	Timeout time.Duration
}

// Renew extends a lease as [client.Lease.Renew] does. There is no response on success. If the
// request is rejected while the lease is still held, the response is [Failed].
type Renew struct {
	Lease *Lease
	TTL   time.Duration
}

// Release ends a lease. There is no response. It does not wait for pending acquires, and it takes
// effect before later ones. Once it is sent, the job receives nothing more about the lease, not
// even a message that is in its mailbox already.
type Release struct{ Lease *Lease }

// ReleaseAll releases all leases and withdraws all pending acquires, so that the job can start
// over. The session keeps its age (N8), so newer jobs cannot starve it. There is no response.
//
// Once ReleaseAll is sent, the job receives nothing more about earlier requests. Any other sender
// of a withdrawn acquire receives [Failed] with [context.Canceled].
type ReleaseAll struct{}

// Granted reports that the job holds a lock.
type Granted struct{ Lease *Lease }

// Failed reports that an [Acquire] or [Renew] failed with one of the errors of package client.
//
// If Err matches [client.ErrDeadlock], all of the job's leases are lost, and no [Lost] follows. The
// job must stop using them and send [ReleaseAll], and can then start over.
type Failed struct {
	Lock string
	Err  error

	origin  origin // of an Acquire
	renewed *Lease // of a Renew
}

// Lost reports that a granted lease expired or was revoked. It always goes to the job. Err matches
// [client.ErrLeaseLost]. The job must stop using the lock and then send [Release] or [ReleaseAll].
//
// If no acquire is running when the job learns of a deadlock, because it has just timed out, the
// job receives a single Lost instead of [Failed]. Err then also matches [client.ErrDeadlock], and
// all of the job's leases are lost.
type Lost struct {
	Lease *Lease
	Err   error

	leases []*Lease // every lease that was lost; owner.claim picks Lease from these
}

// A Lease is a [client.Lease] that belongs to a job. Its Renew, Release and Abandon methods block,
// so they are for worker goroutines; in Receive, send the messages instead.
type Lease struct {
	*client.Lease
	ctx       context.Context
	cancel    context.CancelCauseFunc
	origin    origin
	delivered atomic.Bool // Granted has reached the job or another sender
	// inContinuation is set while Granted waits in a continuation, which may yet be dropped.
	inContinuation atomic.Bool
	released       atomic.Bool
	reported       bool // the loss has been reported; only the session actor uses this
}

// Context is like [client.Lease.Context], and is also canceled when the job stops or restarts. It
// is more current than [Lost], which may still be in the job's mailbox.
func (l *Lease) Context() context.Context { return l.ctx }

// Release is like [client.Lease.Release]. The job receives nothing more about the lease.
func (l *Lease) Release(ctx context.Context) error {
	l.released.Store(true)
	return l.Lease.Release(ctx)
}

// Abandon is like [client.Lease.Abandon]. The job receives nothing more about the lease.
func (l *Lease) Abandon(ctx context.Context) error {
	l.released.Store(true)
	return l.Lease.Abandon(ctx)
}

// received reports whether the work under the lease may have started.
func (l *Lease) received() bool { return l.delivered.Load() && !l.inContinuation.Load() }

// wanted reports whether the job still wants to hear about the lease.
func (l *Lease) wanted() bool { return !l.released.Load() && !l.origin.obsolete() }

// end releases the lease without blocking. A lease that was never delivered leaves no minimum hold
// (N10).
func (l *Lease) end() {
	// With a canceled context, the release continues in the background.
	l.cancel(nil)
	if l.received() {
		_ = l.Release(l.ctx)
	} else {
		_ = l.Abandon(l.ctx)
	}
}

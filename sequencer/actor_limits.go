package sequencer

import (
	"cmp"
	"context"
	"fmt"

	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// Limits bound the resources of a live engine. A zero field selects the default. The leader checks
// limits before it logs a request, so they never change the result of a logged command. A request
// over a limit fails with REASON_LIMIT_EXCEEDED and has no effect.
type Limits struct {
	// InFlight is the number of requests that are neither answered nor parked. A sender with a
	// context waits for capacity. The default is 65,536.
	InFlight int
	// Sessions is the number of open sessions. The default is 1,048,576.
	Sessions int
	// Locks is the number of locks that are in use or store a value. The default is 1,048,576.
	Locks int
	// Waiters is the length of one lock's queue. The default is 1,048,576.
	Waiters int
	// Watchers is the number of parked ListEvents calls. The default is 4,096.
	Watchers int
}

func (l *Limits) setDefaults() error {
	if min(l.InFlight, l.Sessions, l.Locks, l.Waiters, l.Watchers) < 0 {
		return fmt.Errorf("limits must not be negative: %+v", *l)
	}
	l.InFlight = cmp.Or(l.InFlight, 1<<16)
	l.Sessions = cmp.Or(l.Sessions, 1<<20)
	l.Locks = cmp.Or(l.Locks, 1<<20)
	l.Waiters = cmp.Or(l.Waiters, 1<<20)
	l.Watchers = cmp.Or(l.Watchers, 1<<12)
	return nil
}

// limitError reports that a limit has rejected requests, and returns their error.
func (h *Handle) limitError(requests int, what string, limit int) *pb.Error {
	err := pb.Errorf(pb.Reason_REASON_LIMIT_EXCEEDED, "the engine has reached its limit of %d %s", limit, what)
	if h.config.OnLimit != nil {
		h.config.OnLimit(requests, err)
	}
	return err
}

func (h *Handle) overloaded(requests int) *pb.Error {
	return h.limitError(requests, "requests in flight", h.config.Limits.InFlight)
}

// admit reserves capacity for n calls, waiting for it until ctx ends or the actor stops.
func (h *Handle) admit(ctx context.Context, n int) *pb.Error {
	admitted := h.inFlight.TryAcquire(int64(n))
	if !admitted && n <= h.config.Limits.InFlight {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		defer context.AfterFunc(h.stopped, cancel)()
		admitted = h.inFlight.Acquire(ctx, int64(n)) == nil
	}
	switch {
	case h.stopped.Err() != nil:
		return stoppedError(h.Err())
	case !admitted:
		return h.overloaded(n)
	}
	return nil
}

// A reservation counts what the commands of one proposal may add to the state. It ignores what
// they may free, so a request can be rejected slightly below a limit.
type reservation struct {
	sessions int
	locks    int
	requests map[string]int // by lock: the number of new acquires
}

// reserve adds req to r, or returns an error if it could exceed a limit.
func (a *sequencerActor) reserve(r *reservation, req *pb.Request) *pb.Error {
	m, limits := a.machine, &a.config.Limits
	switch op := req.Op.(type) {
	case *pb.Request_OpenSession:
		if m.clients.len()+r.sessions >= limits.Sessions {
			return a.limitError(1, "sessions", limits.Sessions)
		}
		r.sessions++
	case *pb.Request_Write:
		return a.reserveLock(r, op.Write.Lock, 0)
	case *pb.Request_Acquire:
		// A retry adds nothing, and rejecting it would hide a grant from its session.
		if c := m.clients.get(op.Acquire.SessionId); c != nil && op.Acquire.Seq > c.Session().Last.Seq {
			return a.reserveLock(r, op.Acquire.Lock, 1)
		}
	}
	return nil
}

// reserveLock reserves the record of a lock, and space in its queue for the given acquires.
func (a *sequencerActor) reserveLock(r *reservation, name string, acquires int) *pb.Error {
	m, limits := a.machine, &a.config.Limits
	l := m.locks.get(name)
	waiters, reserved := r.requests[name]
	if l != nil {
		waiters += l.NumWaiters()
	}
	if acquires > 0 && waiters >= limits.Waiters {
		return a.limitError(1, fmt.Sprintf("waiters for lock %q", name), limits.Waiters)
	}
	if !reserved && (l == nil || l.idle != nil) {
		if m.locks.len()-m.live.locks.idle.Len()+r.locks >= limits.Locks {
			return a.limitError(1, "locks", limits.Locks)
		}
		r.locks++
	}
	r.requests[name] += acquires
	return nil
}

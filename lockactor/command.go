package lockactor

import "github.com/leasekeeper/lkactor/lockactor/lease"

// An Op is the type of a [Command].
type Op uint8

// The operations. The zero Op does nothing.
const (
	// Acquire grants or queues a request by Client with Options (Q1). It fails if NoWait or
	// MaxQueue prevents queueing. The client must not already hold or await the lock.
	Acquire Op = iota + 1
	// Renew sets the deadline of Client's lease to Deadline, even if that is earlier (L2).
	Renew
	// Extend is like Renew, but never shortens a lease or changes a revoked one (N7).
	Extend
	// Revoke marks Client's lease as revoked and caps its deadline at Deadline (N9).
	Revoke
	// Release is End followed by Advance (L4, L5).
	Release
	// End ends Client's lease or withdraws its request, without advancing the queue.
	End
	// Expire ends the leases and the minimum hold that are due, without advancing the queue (T2).
	Expire
	// Advance grants requests from the head of the queue while they are compatible (Q3).
	Advance
	// Write stores Value under Key. It fails if Token is stale (F1).
	Write
	// Delete removes the value under Key. It fails if Token is stale (N12).
	Delete
	// RaiseFloor raises the counter and the highest accepted token to at least Token (E4).
	RaiseFloor
)

// A Command asks a lock for one decision. Ref and Client identify the lease or request to operate
// on. The command fails if they match none, or if Token is set and differs from the lease's token.
type Command struct {
	Op    Op
	Cause lease.Cause // for Revoke, Release and End
	// SkipMinHold prevents Release and End from starting a minimum hold. If the lease with Token
	// has already ended, they clear the minimum hold that the lease started (N10).
	SkipMinHold bool

	Ref        lease.Ref
	Now        lease.Instant
	Client     *lease.Client
	Token      lease.Token
	Deadline   lease.Instant
	Options    lease.Options
	Key, Value string
}

// A Reply is the outcome of a [Command].
type Reply struct {
	// OK is false if the command failed.
	OK bool
	// Joined is set if a queued request was granted while the lock had other holders.
	Joined bool
	// Events lists the changes in order. The next command overwrites the slice.
	Events []lease.Event
}

// emit appends an event about l and returns it.
func (r *Reply) emit(t lease.EventType, cause lease.Cause, at lease.Instant, l *lease.Lease) *lease.Event {
	r.Events = append(r.Events, lease.Event{})
	e := &r.Events[len(r.Events)-1]
	e.Type, e.Cause, e.At, e.Lease = t, cause, at, *l
	return e
}

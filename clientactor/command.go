package clientactor

import "github.com/leasekeeper/lkactor/lockactor/lease"

// An Op is the type of a [Command].
type Op uint8

// The operations. The zero Op does nothing.
const (
	// Notify delivers an Event about the client, one of its leases or its request.
	Notify Op = iota + 1
	// CheckBusy asks whether a plain client may acquire Lock (C1).
	CheckBusy
	// KeepAlive moves the session's deadline to Now plus its TTL (N2).
	KeepAlive
	// Acquire records request Seq for Lock with Options (N5). If the verdict is Accepted or Busy,
	// the caller must withdraw the request that the session still has queued, if any. If the
	// verdict is Accepted, the caller must then also forward the new request to the lock.
	Acquire
	// Cancel records that request Seq is canceled (N6). If the verdict is Accepted, the caller must
	// withdraw the session's queued request and release the lease of its last acquire, if any.
	Cancel
)

// A Command asks a client for one decision.
type Command struct {
	Op      Op
	Now     lease.Instant
	Seq     uint64
	Lock    string
	Options lease.Options
	Event   *lease.Event
}

// A Verdict is the outcome of a [Command].
type Verdict uint8

// The verdicts. Stale and Mismatch leave the client unchanged.
const (
	Accepted Verdict = iota // the command succeeded
	Busy                    // the client holds the lock, or is a plain client that is waiting (C1)
	Retry                   // the acquire repeats the last one
	Stale                   // the seq is lower than the last one
	Mismatch                // the acquire has the last seq but different arguments
)

// A Status is the state of a session's last acquire (N5). Its values match those of the protobuf
// enum.
type Status uint8

// The statuses. A session that has not sent an acquire has the zero Status.
const (
	Granted Status = iota + 1
	Queued
	Locked
	AlreadyHeld
	Deadlock
	Canceled
	Ended
)

package clientactor

import "github.com/leasekeeper/lkactor/lockactor/lease"

// Load is the command that opens a session, or restores a client from a snapshot. It is invalid if
// the client is in use, or if its fields contradict each other.
type Load struct {
	Session *SessionState // nil without a session; a new one needs only TTL and Deadline
	Leases  []lease.Entry
	Waiting string // the lock that the client is queued for, if any
}

// Notify is the command that delivers an event about the client, one of its leases or its request.
// It is invalid if the event contradicts the earlier ones, such as the end of a lease that the
// client does not have. An event of type [lease.EventClientEnded] ends the session. The verdict is
// Accepted or Abandoned.
type Notify struct {
	Event lease.Event
}

// CheckBusy is the command that decides whether a plain client may acquire Lock. It may not while
// it waits for any lock or holds this one (C1). The verdict is Accepted or Busy.
type CheckBusy struct {
	Lock string
}

// KeepAlive is the command that moves the session's deadline to Now plus its TTL (N2). It is
// invalid without a session.
type KeepAlive struct {
	Now lease.Instant
	// TTL first replaces the session's TTL if it is longer.
	TTL lease.Duration
}

// Acquire is the command that records request Seq (N5). It is invalid without a session or a Seq. A
// new request is also invalid without Claims, or while the previous one is still queued.
//
// If the verdict is Accepted, the sender must forward the new request to its locks, and report the
// result through [Notify] or [Refuse].
type Acquire struct {
	Now lease.Instant
	Seq uint64
	// Claims names each lock once, in any order. A retry may omit them.
	Claims []lease.Claim
	// Number is the arrival number of a new request, which orders it in every queue (N15).
	Number uint64
}

// Refuse is the command that records that Lock would neither grant nor queue the last acquire. The
// verdict is Accepted or Abandoned. It is invalid if that acquire is queued or has been decided.
type Refuse struct {
	Lock string
}

// Cancel is the command that records that request Seq is canceled (N6). It is invalid without a
// session or a Seq. Unless Seq is stale, the session's queued request must have been withdrawn.
//
// If the verdict is Accepted, the sender must release the leases of the last acquire, if any.
type Cancel struct {
	Seq uint64
}

// GetLease is the query for the client's lease on Lock. The response is a *lease.Entry, which is
// nil if there is none.
type GetLease struct {
	Lock string
}

// ListLeases is the query for the client's first Limit leases in lock-name order. The response is a
// []lease.Entry. Limit must be positive. It bounds the response, but the client sorts all its
// leases.
type ListLeases struct {
	Limit int
	// SkipRevoked omits the revoked leases, which then cost nothing. That matters if a session is a
	// deadlock victim repeatedly.
	SkipRevoked bool
}

// A Response is the outcome of a command.
type Response struct {
	Verdict Verdict
	// Summary describes the client after the command.
	Summary Summary
}

// A Summary describes a client in a fixed size, however many leases it has, so that a command
// costs the same for all clients.
type Summary struct {
	Leases  int
	Waiting string        // the lock that the client is queued for, or ""
	Session *SessionState // a copy; nil for a plain client and after the session has ended
}

// InUse reports whether the client is an open session, or holds or awaits a lock. Otherwise it is
// idle.
func (s *Summary) InUse() bool { return s.Session != nil || s.Waiting != "" || s.Leases > 0 }

// Awaited returns the number of leases that the queued request of a session still lacks, or 0.
func (s *Summary) Awaited() int {
	if s.Session == nil || s.Waiting == "" {
		return 0
	}
	return len(s.Session.Last.Missing())
}

// SessionState is the state that distinguishes a session from a plain client.
type SessionState struct {
	TTL      lease.Duration
	Deadline lease.Instant
	Last     LastAcquire
}

// A LastAcquire is a session's last acquire. Remembering it makes retries idempotent (N5). The
// elements of its slices never change, so copies of it share them.
type LastAcquire struct {
	Seq    uint64
	Claims []lease.Claim // in the order in which they are granted; empty if a cancel came first
	Status Status
	Lock   string       // the lock that Status is about
	Cycle  []lease.Wait // set if the status is Deadlock

	// Tokens has the token of each claim that has been granted, even if its lease has ended since.
	// Invariants: claims are granted in order, so Tokens[i] belongs to Claims[i]. The status becomes
	// Granted when the last claim gets its token. Between commands, a queued set that has Tokens waits
	// for the next claim.
	Tokens []lease.Token

	// These matter only to a set (N15).
	Number uint64        // its arrival number, which normally decides its place in each queue
	Since  lease.Instant // when it arrived
	Keeps  bool          // it is never in the phase Moving; this is decided on arrival
	Moves  int           // how often it has moved, even to the end of the same queue
}

// Missing returns the claims that have not been granted.
func (last *LastAcquire) Missing() []lease.Claim { return last.Claims[len(last.Tokens):] }

// maxMoves is the number of moves after which a set keeps its locks. It bounds both the wait of a
// set and how often it is examined. It is part of the rules, and so is not a setting.
const maxMoves = 16

// A Phase says what a waiting set does at its turn (N15). A set never returns to an earlier phase.
type Phase uint8

const (
	// Moving means that the set holds nothing. It is granted all its locks, or moves to a busy one.
	Moving Phase = iota
	// AboutToKeep means that the set holds nothing yet, but takes its locks in order from now on.
	// NoWait or Once can still end it first.
	AboutToKeep
	// Keeping means that the set holds its first locks while it waits for the next.
	Keeping
)

// Phase returns the phase of a set whose status is Queued.
func (last *LastAcquire) Phase() Phase {
	switch {
	case len(last.Tokens) > 0:
		return Keeping
	case last.Keeps || last.Moves >= maxMoves:
		return AboutToKeep
	}
	return Moving
}

// A Verdict is a client's decision about a command.
type Verdict uint8

// The verdicts. Stale and Mismatch leave the client unchanged.
const (
	Accepted Verdict = iota // the command succeeded
	Busy                    // the client holds the lock, or is a plain client that is waiting (C1)
	Retry                   // the acquire repeats the last one
	Stale                   // the seq is lower than the last one
	Mismatch                // the acquire has the last seq but different arguments
	// Abandoned means that a set holds leases, but can no longer be granted. The sender must withdraw
	// its request, if that is still queued, and release those leases (N15).
	Abandoned
)

var verdictNames = [...]string{
	Accepted:  "accepted",
	Busy:      "busy",
	Retry:     "retry",
	Stale:     "stale",
	Mismatch:  "mismatch",
	Abandoned: "abandoned",
}

// String returns the name of the verdict in lower case.
func (v Verdict) String() string { return verdictNames[v] }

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
	Replaced
	Done
)

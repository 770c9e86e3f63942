package admin

import "github.com/leasekeeper/lkactor/sequencer/pb"

// This file names the messages of the wire schema that the API exposes, so that programs need not
// import package pb. The constants repeat their type, which makes go doc list them under it.

// A LockStatus lists the holders and waiters of a lock. See [pb.Lock] for its fields.
type LockStatus = pb.Lock

// A SessionStatus lists the leases of an open session and the lock that it waits for. See
// [pb.Session] for its fields.
type SessionStatus = pb.Session

// A LeaseStatus describes a lease of any session. See [pb.Lease] for its fields.
type LeaseStatus = pb.Lease

// A Waiter is a queued request. See [pb.Waiter] for its fields.
type Waiter = pb.Waiter

// A WaitChain lists what a session waits for, directly or through other sessions. See
// [pb.GetWaitChainResponse] for its fields.
type WaitChain = pb.GetWaitChainResponse

// A ResizeResult describes a pool after its size has changed. PreviousSize is nil if it had none.
// Limit is the limit that its jobs ask for; with a larger size, they also get slots from that
// number up. HolderCount and WaiterCount count its jobs, and VictimCount those that were aborted
// because the change left them in a deadlock.
type ResizeResult = pb.ResizeResponse

// A Mode determines which leases can hold a lock at the same time.
type Mode = pb.Mode

// The modes of a lease.
const (
	// ModeExclusive excludes all other leases.
	ModeExclusive Mode = pb.Mode_MODE_EXCLUSIVE
	// ModeShared admits other shared leases.
	ModeShared Mode = pb.Mode_MODE_SHARED
)

// A WatchRequest selects the events of [Client.Watch]: those after AfterRevision, of the locks that
// start with Prefix, and of the session with the ID SessionId. Each field is optional.
type WatchRequest = pb.WatchRequest

// An Event is one change of a lock or session. See [pb.Event] for its fields.
type Event = pb.Event

// An EventType says what an [Event] reports. Later releases may add types.
type EventType = pb.EventType

// The types of events.
const (
	// EventQueued means that a request joined a queue.
	EventQueued EventType = pb.EventType_EVENT_TYPE_QUEUED
	// EventGranted means that a lease began.
	EventGranted EventType = pb.EventType_EVENT_TYPE_GRANTED
	// EventRenewed means that [client.Lease.Renew] moved a deadline. Keepalives cause no events.
	EventRenewed EventType = pb.EventType_EVENT_TYPE_RENEWED
	// EventRevoked means that a lease can no longer be extended. It is still held.
	EventRevoked EventType = pb.EventType_EVENT_TYPE_REVOKED
	// EventLeaseEnded means that a lease is no longer held.
	EventLeaseEnded EventType = pb.EventType_EVENT_TYPE_LEASE_ENDED
	// EventWithdrawn means that a request left a queue without a grant.
	EventWithdrawn EventType = pb.EventType_EVENT_TYPE_WITHDRAWN
	// EventMinHoldStarted means that a lease has ended and [client.MinHold] keeps its lock
	// unavailable.
	EventMinHoldStarted EventType = pb.EventType_EVENT_TYPE_MIN_HOLD_STARTED
	// EventMinHoldEnded means that a minimum hold no longer blocks its lock.
	EventMinHoldEnded EventType = pb.EventType_EVENT_TYPE_MIN_HOLD_ENDED
	// EventDeadlock means that the session became a deadlock victim while it waited for the lock.
	EventDeadlock EventType = pb.EventType_EVENT_TYPE_DEADLOCK
	// EventWriteRejected means that the built-in store rejected a stale token.
	EventWriteRejected EventType = pb.EventType_EVENT_TYPE_WRITE_REJECTED
	// EventSessionOpened means that a session began.
	EventSessionOpened EventType = pb.EventType_EVENT_TYPE_SESSION_OPENED
	// EventSessionEnded means that a session was closed, expired or was revoked by force.
	EventSessionEnded EventType = pb.EventType_EVENT_TYPE_SESSION_ENDED
	// EventSizeSet means that User stored the Size of a pool.
	EventSizeSet EventType = pb.EventType_EVENT_TYPE_SIZE_SET
	// EventSizeRemoved means that User removed the size of a pool.
	EventSizeRemoved EventType = pb.EventType_EVENT_TYPE_SIZE_REMOVED
)

// A Cause says why the subject of an [Event] ended or was revoked. Later releases may add causes.
type Cause = pb.Cause

// The causes of events.
const (
	// CauseExpired means that a lease or minimum hold reached its own deadline, or that the client
	// could not extend the lease in time.
	CauseExpired Cause = pb.Cause_CAUSE_EXPIRED
	// CauseReleased means that the holder released the lease.
	CauseReleased Cause = pb.Cause_CAUSE_RELEASED
	// CauseCanceled means that the client withdrew its request.
	CauseCanceled Cause = pb.Cause_CAUSE_CANCELED
	// CauseRevoked means that an operator revoked the lease or session.
	CauseRevoked Cause = pb.Cause_CAUSE_REVOKED
	// CauseDeadlockVictim means that the session was chosen to break a deadlock.
	CauseDeadlockVictim Cause = pb.Cause_CAUSE_DEADLOCK_VICTIM
	// CauseSessionExpired means that the session was not kept alive.
	CauseSessionExpired Cause = pb.Cause_CAUSE_SESSION_EXPIRED
	// CauseSessionClosed means that the session was closed.
	CauseSessionClosed Cause = pb.Cause_CAUSE_SESSION_CLOSED
	// CauseReplaced means that a higher version replaced the request; see [client.Latest].
	CauseReplaced Cause = pb.Cause_CAUSE_REPLACED
	// CauseDone means that the work had already succeeded for the request's value; see
	// [client.Once].
	CauseDone Cause = pb.Cause_CAUSE_DONE
	// CauseMoved means that a job with several locks has left a queue to wait in another.
	CauseMoved Cause = pb.Cause_CAUSE_MOVED
)

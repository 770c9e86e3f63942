package story

import (
	"slices"
	"strings"

	"github.com/leasekeeper/lkactor/lockactor/lease"
)

// Kind is what an [Event] tells of.
type Kind uint8

// The kinds. The first group happens to leases, requests and clients; the second is answers
// that nothing of the first group has told of.
const (
	// Granted: a request became a lease, at once or from the queue (T3, Q1, Q3).
	Granted Kind = iota + 1
	// Queued: a request joined the queue (Q1).
	Queued
	// Renewed: the end of a lease moved, later or sooner (L2).
	Renewed
	// Lapsed: a lease ended by itself, at its expires_at (T2, N4).
	Lapsed
	// Released: a lease ended early, for Reason.
	Released
	// Withdrawn: a request left the queue without a lease, for Reason.
	Withdrawn
	// Deadlock: a client is about to be aborted, and why (D3, D4). What it loses follows.
	Deadlock
	// Aborted: the victim has lost everything and is unregistered (D5).
	Aborted

	// Wrote: a write was accepted (F1).
	Wrote
	// Refused: a write was refused as stale (F1).
	Refused
	// Read: a read was answered (F2).
	Read
	// Inspected: an inspect was answered.
	Inspected
	// Reported: a status was answered.
	Reported
	// Failed: an operation was refused for any other reason (O).
	Failed
	// Repeated: a repeat has come to its end (R). Its runs come before it.
	Repeated

	// These occur only in history files (N1, N3, N9, N10).
	SessionOpened
	SessionEnded
	Revoked
	MinHoldStarted
	MinHoldEnded

	// Differs: production gave another answer than the rules do. A [Story] never tells it: whoever
	// has the recorded answers adds it.
	Differs
)

// Troubles are the kinds that somebody looks for after an incident, worst first.
var Troubles = []Kind{Differs, Refused, Deadlock}

var kindNames = [...]string{
	Granted: "granted", Queued: "queued", Renewed: "renewed", Lapsed: "lapsed", Released: "released",
	Withdrawn: "withdrawn", Deadlock: "deadlock", Aborted: "aborted",
	Wrote: "wrote", Refused: "refused", Read: "read", Inspected: "inspected", Reported: "reported", Failed: "failed",
	Repeated: "repeated", SessionOpened: "session_opened", SessionEnded: "session_ended", Revoked: "revoked",
	MinHoldStarted: "min_hold_started", MinHoldEnded: "min_hold_ended",
	Differs: "differs",
}

// String gives the kind in one lower-case word, as lkactor explain --json writes it.
func (k Kind) String() string { return kindNames[k] }

// Event is one thing that happened, or one answer. Which fields matter depends on Kind; the
// others are zero. Nobody changes an event after it was told, so it may be kept.
type Event struct {
	Kind Kind
	Live bool // the event comes from a history file

	// Place is the operation that brought this about or noticed it.
	Place
	// Doing is the kind of that operation; lease.Refused if its form was wrong.
	Doing lease.Kind
	// At is when it happened (T3), Noticed the instant of the operation: the same or later.
	// Both are [lease.MinInstant] while the clock has not been set.
	At, Noticed lease.Instant

	// Lock and Client are whom it concerns; empty where there is none.
	Lock   string
	Client string

	Mode  lease.Mode    // of the lease or request
	Token lease.Token   // of the lease; Wrote, Refused: that of the write
	Until lease.Instant // expires_at of the lease after this; Never if only its session limits it
	Age   lease.Age     // of the client

	// FromQueue of Granted: the request had waited.
	FromQueue bool
	// Since is when the lease began (Renewed, Lapsed, Released) or the request was queued
	// (Granted from the queue, Withdrawn).
	Since lease.Instant
	// Was of Renewed is the expires_at before. See [Event.Shortened].
	Was lease.Instant
	// Reason of Lapsed, Released and Withdrawn is why it ended.
	Reason lease.Cause
	// By is the user who opened a session or revoked a lease, if known.
	By string
	// Metadata is that of an opened session.
	Metadata map[string]string

	// Position is the position of a queued request. 1 is next in line.
	Position int
	// Behind of Queued is the request right ahead in the queue, nil at its head.
	Behind *Claim
	// Holders of Queued are those who hold the lock, by
	// token, at most [MostHolders] of them. HolderCount is how many there are.
	Holders     []Claim
	HolderCount int

	// Cause is the end of the claim that made a grant possible or, for "not holder", of the
	// client's last claim on the lock. It is nil if there is none.
	Cause *Ending
	// Claim is the lease or request that explains a failure, or nil.
	Claim *Claim

	// Owner of Wrote and Refused is who was granted the token of the write; empty if nobody
	// was, since a store does not ask (F2).
	Owner string

	Key, Value string // Wrote, Refused, Read: empty if there was none
	// Newer of Refused is the accepted write with the higher token. Only its Token is set if the
	// token comes from the snapshot or the token floor.
	Newer *Write

	// Deadlock of a Deadlock is why; Round says which victim of its acquire this is, from 1.
	Deadlock *lease.Deadlock
	Round    int

	// Recorded and Right of Differs are the answer of production and the right one, as JSON.
	Recorded, Right string

	// Request and Message are the name and the error of a request that failed in a history file.
	Request, Message string

	// Code of Failed and Refused is why.
	Code lease.Code
	// Form of Failed is what is wrong with the form of the operation; nil if nothing is, or
	// nobody said what.
	Form *lease.Form
	// Result is the answer, where the other fields do not have all of it: Inspected, Reported,
	// Repeated.
	Result *lease.Result
}

// MostHolders is how many holders of its lock a queued request is told of.
const MostHolders = 8

// Place is where in a log an operation stands.
type Place struct {
	Operation int64 // its number, from 1; 0 is the snapshot of a history file
	Run       int64 // which run of a repeat it is, from 1; zero if it is none
}

// Shortened tells whether a renewal moved the end of the lease to an earlier instant (L2).
func (e *Event) Shortened() bool { return e.Kind == Renewed && e.Until < e.Was }

// Trouble tells whether this is one of the [Troubles].
func (e *Event) Trouble() bool { return slices.Contains(Troubles, e.Kind) }

// Late tells whether the event was noticed after it had happened.
func (e *Event) Late() bool { return e.Noticed > e.At }

// Concerns tells whether the event is about the lock and the client; an empty name stands
// for any. A deadlock concerns everybody on its cycles, and the locks there. A write
// concerns the client whose token it has and, if it is stale, that of the newer write.
func (e *Event) Concerns(lock, client string) bool {
	d := e.Deadlock
	if lock != "" && e.Lock != lock && (d == nil || !slices.ContainsFunc(slices.Concat(d.Cycle, d.Through), func(w lease.Wait) bool { return w.Lock == lock })) {
		return false
	}
	is := func(name string) bool { return name == client || e.Live && strings.HasPrefix(name, client+"#") }
	return client == "" || is(e.Client) || is(e.Owner) || e.Newer != nil && is(e.Newer.Owner) ||
		d != nil && slices.ContainsFunc(d.Members, func(m lease.Member) bool { return is(m.Name) })
}

// OtherCycle gives the cycle that the victim of a deadlock is on, if it is not on the
// shortest one; nil if it is.
func OtherCycle(d *lease.Deadlock) []lease.Wait {
	if slices.ContainsFunc(d.Cycle, func(w lease.Wait) bool { return w.Waiter == d.Victim.Client }) {
		return nil
	}
	return d.Through
}

// Claim is what a client has of a lock: a lease, or a place in the queue.
type Claim struct {
	Lock, Client string
	Age          lease.Age // of the client when it asked
	Mode         lease.Mode
	Token        lease.Token   // zero of a request
	Since        lease.Instant // when the lease began or the request was queued
	Until        lease.Instant // expires_at of a lease
	Asked        Place         // the acquire
}

// Holds tells a lease from a request: tokens start at 1 (Q2).
func (c *Claim) Holds() bool { return c.Token != 0 }

// Ending is how a claim ended, and why.
type Ending struct {
	Claim
	Kind   Kind // Lapsed, Released or Withdrawn
	Reason lease.Cause
	At     lease.Instant
	By     Place // the operation that ended it, or noticed that it had ended
}

// Write is an accepted write (F1).
type Write struct {
	Token lease.Token
	Owner string // as of the Event
	At    lease.Instant
	By    Place
}

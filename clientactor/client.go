package clientactor

import (
	"slices"
	"strings"

	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/lockactor/slicemap"
)

// A Client is the state of one client. The zero value is a plain client that holds nothing. A
// Client is not safe for concurrent use.
type Client struct {
	// Leases are stored by lock name. Revoked leases have their own map, so that revoking all of a
	// session's leases does not revisit them. That matters if the session is a deadlock victim
	// repeatedly (S).
	leases, revoked slicemap.Map[string, lease.Lease]

	waiting    string // the lock that the client is queued for, if any
	waitingRef lease.Ref
	session    *Session // nil for a plain client and after the session ends
}

// Session is the state that distinguishes a session from a plain client.
type Session struct {
	TTL      lease.Duration
	Deadline lease.Instant
	Last     Request
}

// A Request is a session's last acquire. Remembering it makes retries idempotent (N5).
type Request struct {
	Seq     uint64
	Lock    string
	Options lease.Options
	Status  Status
	Token   lease.Token  // set once the request is granted
	Cycle   []lease.Wait // set if the status is Deadlock
}

// NewSession returns a client with session state s that neither holds nor awaits a lock.
func NewSession(s Session) Client { return Client{session: &s} }

// Restore adds a lease or queued request from a snapshot. It reports whether l is consistent with
// the rest of the session's state.
func (c *Client) Restore(l lease.Lease) bool {
	if c.Lease(l.Lock) != nil || c.waiting == l.Lock {
		return false
	}
	if l.Granted() {
		c.putLease(&l)
		return true
	}
	c.waiting, c.waitingRef = l.Lock, l.Ref
	return c.session.Last.Status == Queued && c.session.Last.Lock == l.Lock
}

// Handle executes cmd.
func (c *Client) Handle(cmd *Command) Verdict {
	switch cmd.Op {
	case Notify:
		c.notify(cmd.Event)
	case CheckBusy:
		if c.waiting != "" || c.Lease(cmd.Lock) != nil {
			return Busy
		}
	case KeepAlive:
		c.session.keepAlive(cmd.Now)
	case Acquire:
		return c.acquire(cmd)
	case Cancel:
		return c.session.Last.cancel(cmd.Seq)
	}
	return Accepted
}

func (s *Session) keepAlive(now lease.Instant) { s.Deadline = now.Add(s.TTL) }

func (c *Client) acquire(cmd *Command) Verdict {
	last := &c.session.Last
	retry := cmd.Seq == last.Seq
	if cmd.Seq < last.Seq {
		return Stale
	}
	if retry && last.Status != Canceled && (cmd.Lock != last.Lock || cmd.Options != last.Options) {
		return Mismatch
	}
	c.session.keepAlive(cmd.Now)
	if retry {
		return Retry
	}
	// The status stays Locked unless the lock reports that it granted or queued the request.
	*last = Request{Seq: cmd.Seq, Lock: cmd.Lock, Options: cmd.Options, Status: Locked}
	if c.Lease(cmd.Lock) != nil {
		last.Status = AlreadyHeld
		return Busy
	}
	return Accepted
}

func (r *Request) cancel(seq uint64) Verdict {
	switch {
	case seq < r.Seq:
		return Stale
	case seq > r.Seq:
		*r = Request{Seq: seq, Status: Canceled}
	case r.Status == Queued || r.Status == Granted:
		r.Status = Canceled
	}
	return Accepted
}

func (c *Client) notify(e *lease.Event) {
	switch e.Type {
	case lease.EventQueued:
		c.waiting, c.waitingRef = e.Lock, e.Ref
	case lease.EventWithdrawn:
		c.waiting = ""
	case lease.EventGranted:
		c.waiting = ""
		c.leases.Add(e.Lock, e.Lease)
	case lease.EventRenewed, lease.EventRevoked:
		c.putLease(&e.Lease)
	case lease.EventLeaseEnded:
		c.leases.Delete(e.Lock)
		c.revoked.Delete(e.Lock)
	case lease.EventClientEnded:
		c.session = nil
	}
	if c.session != nil {
		c.session.Last.update(e)
	}
}

// putLease adds or replaces a lease. A revoked lease never changes again.
func (c *Client) putLease(l *lease.Lease) {
	switch old := c.leases.Get(l.Lock); {
	case l.Revoked:
		c.leases.Delete(l.Lock)
		c.revoked.Add(l.Lock, *l)
	case old != nil:
		*old = *l
	default:
		c.leases.Add(l.Lock, *l)
	}
}

// update applies the status transition that e causes, if any.
func (r *Request) update(e *lease.Event) {
	switch {
	case e.Type == lease.EventQueued:
		r.Status = Queued
	case e.Type == lease.EventGranted:
		r.Status, r.Token = Granted, e.Token
	case e.Type == lease.EventDeadlock:
		r.Status, r.Cycle = Deadlock, e.Detail.Deadlock.Through
	case e.Type == lease.EventWithdrawn && r.Status == Queued:
		r.Status = Canceled
	case e.Type == lease.EventLeaseEnded && r.Status == Granted && e.Lock == r.Lock:
		r.Status = Ended
	}
}

// InUse reports whether the client is an open session, or holds or awaits a lock.
func (c *Client) InUse() bool { return c.session != nil || c.waiting != "" || c.NumLeases() > 0 }

// Session returns the session state, or nil if there is none. The caller must not modify it.
func (c *Client) Session() *Session { return c.session }

// Waiting returns the lock that the client is queued for, or "".
func (c *Client) Waiting() string { return c.waiting }

// Ref returns the Ref of the client's lease or request on a lock, or nil if it has neither.
func (c *Client) Ref(lock string) lease.Ref {
	if l := c.Lease(lock); l != nil {
		return l.Ref
	}
	if lock == c.waiting {
		return c.waitingRef
	}
	return nil
}

// Lease returns the client's lease on a lock, or nil. The pointer is valid until the next command,
// and the caller must not modify the lease.
func (c *Client) Lease(lock string) *lease.Lease {
	if l := c.leases.Get(lock); l != nil {
		return l
	}
	return c.revoked.Get(lock)
}

// NumLeases returns the number of leases.
func (c *Client) NumLeases() int { return c.leases.Len() + c.revoked.Len() }

// Leases returns a copy of the client's leases in lock-name order.
func (c *Client) Leases() []lease.Lease { return sorted(&c.leases, &c.revoked) }

// Revocable is like [Client.Leases], but omits the leases that are already revoked.
func (c *Client) Revocable() []lease.Lease { return sorted(&c.leases) }

func sorted(sets ...*slicemap.Map[string, lease.Lease]) (leases []lease.Lease) {
	for _, set := range sets {
		leases = slices.Grow(leases, set.Len())
		for i := range set.Len() {
			leases = append(leases, *set.At(i))
		}
	}
	slices.SortFunc(leases, func(a, b lease.Lease) int { return strings.Compare(a.Lock, b.Lock) })
	return leases
}

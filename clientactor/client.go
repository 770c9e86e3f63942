package clientactor

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/lockactor/slicemap"
)

// A ClientState is the state machine of one client. The zero value is a plain client that holds
// nothing. A ClientState is not safe for concurrent use.
type ClientState struct {
	// Leases are stored by lock name. Revoked ones have their own map; see ListLeases.SkipRevoked.
	leases  slicemap.Map[string, lease.Entry]
	revoked slicemap.Map[string, lease.Entry]

	waiting string        // the lock that the client is queued for, if any
	session *SessionState // nil for a plain client and after the session ends
}

var errNoSession = errors.New("clientactor: no session is open; send a *clientactor.Load with a Session first")

// Handle executes a request and returns its response, as the package comment describes.
//
// The response to a command is r, which Handle overwrites. A caller that passes the same r every
// time avoids allocating it.
func (c *ClientState) Handle(request any, r *Response) (response any, err error) {
	verdict := Accepted
	switch req := request.(type) {
	case *GetLease:
		return c.copyLease(req.Lock), nil
	case *ListLeases:
		return c.listLeases(req)
	case *Load:
		err = c.load(req)
	case *Notify:
		err = c.notify(&req.Event)
	case *CheckBusy:
		if !c.mayAcquire(req.Lock) {
			verdict = Busy
		}
	case *KeepAlive:
		err = c.keepAlive(req)
	case *Acquire:
		verdict, err = c.acquire(req)
	case *Cancel:
		verdict, err = c.cancel(req.Seq)
	default:
		err = fmt.Errorf("clientactor: unknown request %T; send a pointer to one of the package's requests", request)
	}
	if err != nil {
		return nil, err
	}
	r.Verdict = verdict
	r.Summary = c.summary()
	return r, nil
}

func (c *ClientState) summary() Summary {
	s := Summary{Leases: c.leases.Len() + c.revoked.Len(), Waiting: c.waiting}
	if c.session != nil {
		s.Session = new(*c.session)
	}
	return s
}

func (c *ClientState) load(req *Load) error {
	if current := c.summary(); current.InUse() {
		return errors.New("clientactor: the client is in use and cannot be replaced")
	}

	// Build the state separately, so that an invalid request changes nothing.
	loaded := ClientState{waiting: req.Waiting}
	for _, l := range req.Leases {
		// A client has at most one lease or request per lock (C1).
		duplicate := l.Lock == req.Waiting || loaded.lease(l.Lock) != nil
		if !l.Granted() || duplicate {
			return fmt.Errorf("clientactor: the lease on lock %q contradicts the session's state", l.Lock)
		}
		loaded.addLease(&l)
	}
	if req.Session != nil {
		loaded.session = new(*req.Session)
		if err := loaded.checkSession(); err != nil {
			return fmt.Errorf("clientactor: %w", err)
		}
	}
	*c = loaded
	return nil
}

// checkSession returns an error unless the session agrees with what the client holds and awaits.
func (c *ClientState) checkSession() error {
	if c.session.TTL <= 0 {
		return errors.New("the session's TTL must be positive")
	}
	last := &c.session.Last
	waitsForLast := last.Status == Queued && last.Lock == c.waiting
	if c.waiting != "" && !waitsForLast {
		return fmt.Errorf("the request for lock %q contradicts the session's state", c.waiting)
	}
	lacksRequest := last.Status == Queued && c.waiting == ""
	lacksLease := last.Status == Granted && c.lease(last.Lock) == nil
	if lacksRequest || lacksLease {
		return fmt.Errorf("lock %q has no record of its last acquire", last.Lock)
	}
	return nil
}

func (c *ClientState) keepAlive(req *KeepAlive) error {
	if c.session == nil {
		return errNoSession
	}
	// The request may be a late duplicate, so it never lowers the TTL (N2).
	c.session.TTL = max(c.session.TTL, req.TTL)
	c.session.keepAlive(req.Now)
	return nil
}

func (s *SessionState) keepAlive(now lease.Instant) { s.Deadline = now.Add(s.TTL) }

func (c *ClientState) acquire(req *Acquire) (Verdict, error) {
	if c.session == nil {
		return 0, errNoSession
	}
	if req.Seq == 0 || req.Lock == "" {
		return 0, errors.New("clientactor: Acquire.Seq and Acquire.Lock must be set")
	}

	last := &c.session.Last
	if req.Seq < last.Seq {
		return Stale, nil
	}
	if req.Seq == last.Seq {
		// A cancel that overtook its acquire has recorded no arguments.
		sameArguments := req.Lock == last.Lock && req.Options == last.Options
		if !sameArguments && last.Status != Canceled {
			return Mismatch, nil
		}
		c.session.keepAlive(req.Now)
		return Retry, nil
	}

	c.session.keepAlive(req.Now)
	// The status stays Locked unless the lock reports that it granted or queued the request.
	*last = LastAcquire{Seq: req.Seq, Lock: req.Lock, Options: req.Options, Status: Locked}
	if c.lease(req.Lock) != nil {
		last.Status = AlreadyHeld
		return Busy, nil
	}
	return Accepted, nil
}

func (c *ClientState) cancel(seq uint64) (Verdict, error) {
	if c.session == nil {
		return 0, errNoSession
	}
	if seq == 0 {
		return 0, errors.New("clientactor: Cancel.Seq must be set")
	}
	last := &c.session.Last
	switch {
	case seq < last.Seq:
		return Stale, nil
	case seq > last.Seq:
		// The cancel has overtaken its acquire, which must do nothing if it still arrives (N6).
		*last = LastAcquire{Seq: seq, Status: Canceled}
	case last.Status == Queued || last.Status == Granted:
		last.Status = Canceled
	}
	return Accepted, nil
}

func (c *ClientState) notify(e *lease.Event) error {
	if !c.expects(e) {
		return fmt.Errorf("clientactor: event type %d on lock %q contradicts the client's state", e.Type, e.Lock)
	}
	switch e.Type {
	case lease.EventQueued:
		c.waiting = e.Lock
	case lease.EventWithdrawn:
		c.waiting = ""
	case lease.EventGranted:
		c.waiting = ""
		c.addLease(&e.Entry)
	case lease.EventRenewed, lease.EventRevoked:
		// Replace the lease instead of updating it, because a revocation moves it to the other map.
		c.leases.Delete(e.Lock)
		c.addLease(&e.Entry)
	case lease.EventLeaseEnded:
		c.leases.Delete(e.Lock)
		c.revoked.Delete(e.Lock)
	case lease.EventClientEnded:
		c.session = nil
	}
	if c.session != nil {
		c.session.Last.update(e)
	}
	return nil
}

// expects reports whether e can happen to the client in its current state.
func (c *ClientState) expects(e *lease.Event) bool {
	waitsForLock := c.waiting != "" && c.waiting == e.Lock
	switch e.Type {
	case lease.EventQueued:
		return c.mayAcquire(e.Lock)
	case lease.EventGranted:
		return waitsForLock || c.mayAcquire(e.Lock)
	case lease.EventWithdrawn:
		return waitsForLock
	case lease.EventDeadlock:
		return waitsForLock && e.Detail != nil && e.Detail.Deadlock != nil
	case lease.EventRenewed, lease.EventRevoked:
		return c.leases.Get(e.Lock) != nil // a revoked lease never changes again
	case lease.EventLeaseEnded:
		return c.lease(e.Lock) != nil
	case lease.EventSessionOpened:
		return c.session != nil
	case lease.EventClientEnded:
		return c.waiting == "" && c.leases.Len()+c.revoked.Len() == 0
	}
	return false
}

// mayAcquire reports whether the client is waiting for no lock and does not hold this one (C1).
func (c *ClientState) mayAcquire(lock string) bool { return c.waiting == "" && c.lease(lock) == nil }

// update applies the status transition that e causes, if any.
func (last *LastAcquire) update(e *lease.Event) {
	switch {
	case e.Type == lease.EventQueued:
		last.Status = Queued
	case e.Type == lease.EventGranted:
		last.Status = Granted
		last.Token = e.Token
	case e.Type == lease.EventDeadlock:
		last.Status = Deadlock
		last.Cycle = e.Detail.Deadlock.Through
	case e.Type == lease.EventWithdrawn && e.Cause == lease.CauseReplaced:
		last.Status = Replaced
	case e.Type == lease.EventWithdrawn && e.Cause == lease.CauseDone:
		last.Status = Done
	case e.Type == lease.EventWithdrawn && last.Status == Queued:
		last.Status = Canceled
	case e.Type == lease.EventLeaseEnded && last.Status == Granted && e.Lock == last.Lock:
		last.Status = Ended
	}
}

func (c *ClientState) addLease(l *lease.Entry) {
	if l.Revoked {
		c.revoked.Add(l.Lock, *l)
	} else {
		c.leases.Add(l.Lock, *l)
	}
}

// lease returns the client's lease on a lock, or nil. The pointer is valid until the leases change.
func (c *ClientState) lease(lock string) *lease.Entry {
	if l := c.leases.Get(lock); l != nil {
		return l
	}
	return c.revoked.Get(lock)
}

func (c *ClientState) copyLease(lock string) *lease.Entry {
	if l := c.lease(lock); l != nil {
		return new(*l)
	}
	return nil
}

func (c *ClientState) listLeases(req *ListLeases) ([]lease.Entry, error) {
	if req.Limit < 1 {
		return nil, fmt.Errorf("clientactor: ListLeases.Limit must be positive, got %d", req.Limit)
	}
	leases := appendLeases(nil, &c.leases)
	if !req.SkipRevoked {
		leases = appendLeases(leases, &c.revoked)
	}
	slices.SortFunc(leases, func(a, b lease.Entry) int { return strings.Compare(a.Lock, b.Lock) })
	return leases[:min(len(leases), req.Limit)], nil
}

func appendLeases(leases []lease.Entry, set *slicemap.Map[string, lease.Entry]) []lease.Entry {
	leases = slices.Grow(leases, set.Len())
	for i := range set.Len() {
		leases = append(leases, *set.At(i))
	}
	return leases
}

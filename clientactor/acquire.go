package clientactor

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/leasekeeper/lkactor/lockactor/lease"
)

// This file tracks a session's last acquire. The network may repeat or delay a request, and
// remembering the last one is what tells a retry from a new or a stale request (N5, N6).

func (c *ClientState) acquire(req *Acquire) (Verdict, error) {
	if c.session == nil {
		return 0, errNoSession
	}
	last := &c.session.Last
	isNew := req.Seq > last.Seq
	if req.Seq == 0 || isNew && len(req.Claims) == 0 {
		return 0, errors.New("clientactor: Acquire.Seq must be set, and a new acquire needs Claims")
	}
	if isNew && c.waiting != "" {
		return 0, errStillWaiting
	}
	if req.Seq < last.Seq {
		return Stale, nil
	}

	claims := slices.Clone(req.Claims)
	slices.SortFunc(claims, compareClaims)
	if !isNew {
		// A retry may omit its claims. A canceled acquire is exempt from the comparison, because a
		// cancel that overtook its acquire has recorded no arguments.
		sameArguments := len(claims) == 0 || slices.Equal(claims, last.Claims)
		if !sameArguments && last.Status != Canceled {
			return Mismatch, nil
		}
		c.session.keepAlive(req.Now)
		return Retry, nil
	}

	c.session.keepAlive(req.Now)
	*last = LastAcquire{
		Seq:    req.Seq,
		Claims: claims,
		Number: req.Number,
		Since:  req.Now,
		Keeps:  c.numLeases() > 0 || slices.ContainsFunc(claims, forbidsMoves),
		Status: Queued, // until the events of the same command decide it
		Lock:   claims[0].Lock,
	}
	for _, claim := range claims {
		if c.lease(claim.Lock) != nil {
			last.Status = AlreadyHeld
			last.Lock = claim.Lock
			return Busy, nil
		}
	}
	return Accepted, nil
}

// compareClaims defines the order in which a set takes its locks. Semaphores come last, the largest
// at the very end, so that a keeping set occupies no slot while it waits for an ordinary lock.
func compareClaims(a, b lease.Claim) int {
	return cmp.Or(cmp.Compare(a.Limit, b.Limit), strings.Compare(a.Lock, b.Lock))
}

// forbidsMoves reports whether a set with this claim must stay in the queues that it joins. If it
// came back to one, it could be refused after it had been admitted, or replace jobs a second time.
func forbidsMoves(claim lease.Claim) bool {
	return claim.NoWait || claim.MaxQueue != 0 || claim.Latest != 0
}

func (c *ClientState) refuse(lock string) (Verdict, error) {
	if c.session == nil {
		return 0, errNoSession
	}
	last := &c.session.Last
	if last.Status != Queued || c.waiting != "" {
		return 0, errors.New("clientactor: Refuse needs an acquire that is undecided and in no queue")
	}
	last.Status = Locked
	last.Lock = lock
	return last.endWait(), nil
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
	case c.waiting != "":
		return 0, errStillWaiting
	case seq > last.Seq:
		// The cancel has overtaken its acquire, which must do nothing if it still arrives (N6).
		*last = LastAcquire{Seq: seq, Status: Canceled}
	case last.Status == Granted:
		last.Status = Canceled
	}
	return Accepted, nil
}

// update applies an event about the acquire or one of its leases.
func (last *LastAcquire) update(e *lease.Event) Verdict {
	switch e.Type {
	case lease.EventQueued:
		last.Lock = e.Lock
	case lease.EventGranted:
		last.Tokens = append(last.Tokens, e.Token)
		if len(last.Tokens) == len(last.Claims) {
			last.Status = Granted
		}
	case lease.EventDeadlock:
		last.Status = Deadlock
		last.Cycle = e.Detail.Deadlock.Through
	case lease.EventWithdrawn:
		return last.withdrawn(e.Cause)
	case lease.EventRevoked, lease.EventLeaseEnded:
		// A set has lost one lock while it awaits the rest, so it can no longer hold them all.
		if last.Status == Queued {
			return Abandoned
		}
		if last.Status == Granted && e.Type == lease.EventLeaseEnded {
			last.Status = Ended
			last.Lock = e.Lock
		}
	}
	return Accepted
}

func (last *LastAcquire) withdrawn(cause lease.Cause) Verdict {
	switch {
	case cause == lease.CauseMoved:
		last.Moves++
		return Accepted
	case cause == lease.CauseReplaced:
		last.Status = Replaced
	case cause == lease.CauseDone:
		last.Status = Done
	case last.Status == Queued: // a victim already has the status Deadlock, and keeps it
		last.Status = Canceled
	}
	return last.endWait()
}

// endWait returns the verdict for a wait that has ended without a grant. A set may have taken some
// locks by then, and Abandoned tells the sender to release them.
func (last *LastAcquire) endWait() Verdict {
	if len(last.Tokens) > 0 {
		return Abandoned
	}
	return Accepted
}

// loadAcquire marks the leases of the last acquire. It returns an error unless that agrees with
// what the client holds and awaits.
func (c *ClientState) loadAcquire() error {
	last := &c.session.Last
	if !slices.IsSortedFunc(last.Claims, compareClaims) || len(last.Tokens) > len(last.Claims) {
		return errors.New("the locks or tokens of the last acquire are out of order")
	}
	held := 0
	for i, token := range last.Tokens {
		if l := c.lease(last.Claims[i].Lock); l != nil && l.Token == token {
			l.seq = last.Seq
			held++
		}
	}

	waitsForLast := last.Status == Queued && last.Lock == c.waiting && last.mayAwait(c.waiting)
	if c.waiting != "" && !waitsForLast {
		return fmt.Errorf("the request for lock %q contradicts the session's state", c.waiting)
	}
	lacksRequest := last.Status == Queued && (c.waiting == "" || held < len(last.Tokens))
	lacksLease := last.Status == Granted && (held == 0 || held < len(last.Claims))
	if lacksRequest || lacksLease {
		return fmt.Errorf("lock %q has no record of its last acquire", last.Lock)
	}
	if last.Status != Queued {
		return nil
	}
	for _, claim := range last.Missing() {
		if c.lease(claim.Lock) != nil {
			return fmt.Errorf("the session awaits lock %q, but holds it", claim.Lock)
		}
	}
	return nil
}

// mayAwait reports whether the acquire could be queued for lock. Once it holds a lease, it waits
// only for the next lock in its order.
func (last *LastAcquire) mayAwait(lock string) bool {
	i := slices.IndexFunc(last.Missing(), func(claim lease.Claim) bool { return claim.Lock == lock })
	return i == 0 || i > 0 && last.Phase() != Keeping
}

package review

import (
	"github.com/leasekeeper/lkactor/actors/story"
	"github.com/leasekeeper/lkactor/lockactor/lease"
)

// leasePast is what is remembered of a lease.
type leasePast struct {
	story.Claim
	earlier     *leasePast    // the client's lease before this one, without its own earlier one
	fromQueue   bool          // it began in the queue
	rivals      bool          // others waited then, too
	predecessor *leasePast    // the lease whose end made room for it then, without its own predecessor
	chain       lease.Instant // how many leases in a row began in the queue
	renewed     bool
	was         lease.Instant // then: the end before the last renewal
	afterIdle   bool          // nobody had the lock before
	confirmed   bool          // production has said that it is there
	reason      lease.Cause   // why it ended; zero while it lasts
	ended       lease.Instant
	endedBy     story.Place
	lostBy      *Kind // the difference after which it was gone, or another one had taken its place
	wonBy       *Kind // the difference by which it took the place of another one
}

// lockPast is what is remembered of a lock.
type lockPast struct {
	last     *leasePast  // the lease that ended last
	suspect  causes      // what may have gone wrong unseen since the lock was last free: lateRelease, stranger, victimKeeps
	wrote    lease.Token // the highest token of a write that production accepted
	told     lease.Token // the highest token that production has told
	lastKind *Kind       // the last difference about it
}

// lock gives what is remembered of a lock.
func (r *Review) lock(name string) *lockPast {
	l := r.locks[name]
	if l == nil {
		l = new(lockPast)
		r.locks[name] = l
	}
	return l
}

func (p *leasePast) pair() pair { return pair{p.Lock, p.Client} }

// hear notes down what production's answer confirms: that the client has a lease, or that the store has
// accepted a token. form is the first word of the answer, or the name of its outcome.
func (r *Review) hear(op *lease.Operation, form string) {
	for lock := range r.undo {
		r.lock(lock).suspect |= victimKeeps
	}
	switch op.Kind {
	case lease.Acquire, lease.Renew:
		if p := r.leases[pair{op.Lock, op.Client}]; p != nil && (form == "granted" || form == "renewed") {
			l := r.lock(op.Lock)
			l.told = max(l.told, p.Token)
			if p.confirmed = true; p.afterIdle {
				l.suspect &^= victimKeeps
			}
		}
	case lease.Write:
		if form == "ok" || form == lease.Written.String() {
			r.lock(op.Lock).wrote = max(op.Token, r.lock(op.Lock).wrote)
		}
	}
}

// abortClaim ends a claim of a deadlock victim, and saves what is needed to undo that.
func (r *Review) abortClaim(c *claim) {
	if _, saved := r.undo[c.lock]; !saved {
		r.undo[c.lock] = r.service.image(c.lock)
	}
	if n := len(r.victims); n == 0 || r.victims[n-1].Name != c.client {
		r.victims = append(r.victims, r.service.client(c.client).Client)
	}
	r.service.abortClaim(c)
}

// record remembers which leases begin and end.
func (r *Review) record(c change) {
	switch p := r.leases[c.pair]; c.event {
	case lease.EventQueued:
		r.ttls[c.pair] = c.ttl
	case lease.EventGranted:
		if r.service.editing && p != nil && p.Token == c.token {
			p.reason, p.Until = 0, c.expiresAt // production still has the lease
		} else {
			r.recordGrant(c, p)
		}
	case lease.EventRenewed:
		p.was, p.Until, p.renewed = p.Until, c.expiresAt, true
	case lease.EventLeaseEnded:
		if !r.service.editing {
			p.reason, p.ended, p.endedBy = c.cause, c.at, story.Place{Operation: r.number}
			r.lock(c.lock).last = p
		}
	}
}

func (r *Review) recordGrant(c change, earlier *leasePast) {
	p := &leasePast{earlier: earlier}
	p.Claim = story.Claim{Lock: c.lock, Client: c.client, Mode: c.mode, Token: c.token, Until: c.expiresAt}
	if earlier != nil {
		earlier.earlier = nil
	}
	r.leases[c.pair] = p
	l := r.service.lock(c.lock)
	if !c.fromQueue {
		p.afterIdle = l.holders.Len() == 1
		return
	}
	if p.predecessor = r.lock(c.lock).last; p.predecessor != nil {
		p.predecessor.predecessor, p.chain = nil, p.predecessor.chain+1
	}
	p.fromQueue, p.rivals = true, l.queue.Len() > 0
	r.promoted[c.client] = p
}

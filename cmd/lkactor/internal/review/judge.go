package review

import (
	"cmp"
	"slices"

	"github.com/leasekeeper/lkactor/lockactor/lease"
)

// difference is two answers that differ: what the rules answer, and what was recorded.
type difference struct {
	*Review
	op        *lease.Operation
	want, got answer
	old       string        // of a write that was refused: the value before
	by        lease.Instant // how much later a lease ends than it should
	blame     *Kind         // an earlier difference that this one is known to follow from
}

// forms are the answers that an operation can have beside errors, by its kind.
var forms = map[lease.Kind][]string{
	lease.Acquire: {"granted", "queued", "deadlock"}, lease.Renew: {"renewed"}, lease.Release: {"released", "withdrawn"},
	lease.Inspect: {formLock}, lease.Status: {formClient}, lease.Write: {"ok"},
}

// judge gives the causes that the difference may have.
func (d *difference) judge() causes {
	kind, want, got := d.op.Kind, &d.want, &d.got
	known := forms[kind]
	switch c := cmp.Or(errorCauses[want.code], errorCauses[got.code]); {
	case c != 0:
		return c
	case known != nil && got.form != "error" && !slices.Contains(known, got.form):
		return noAnswer
	}
	of := pair{d.op.Lock, d.op.Client}
	switch kind {
	case lease.Acquire:
		return d.acquire(of)
	case lease.Renew, lease.Release:
		return d.change(of)
	case lease.Inspect, lease.Status:
		return d.view()
	case lease.Write:
		switch {
		case want.form == "error":
			return staleAccepted
		case d.lock(d.op.Lock).wrote == d.op.Token:
			return sameToken
		}
		return goodRefused
	case lease.Read:
		return wrongValue
	case lease.Repeat:
		return tally
	}
	return noAnswer
}

func (d *difference) acquire(of pair) causes {
	want, got := &d.want, &d.got
	switch {
	case want.code == clientBusy:
		if c := d.service.client(of.client); c.waiting != nil {
			return d.tooSoon(pair{c.waiting.lock, of.client}) | busy
		}
		return d.missing(of)
	case got.code == clientBusy:
		return d.busy(of)
	case !slices.Equal(want.victims, got.victims):
		return d.deadlock(of)
	}
	switch granted := got.form == "granted"; {
	case granted && want.form == "granted":
		return d.lease(of, want.token, got.token, want.until, got.until)
	case granted:
		return d.tooSoon(of)
	case want.form == "granted":
		if p := d.lock(of.lock).last; p != nil {
			return d.stillCounted(p)
		}
		return notFree
	case want.form == got.form && got.position < want.position:
		return overtaken | d.tooSoon(of)&tooShort
	case want.form == got.form:
		return d.longerQueue(of.lock)
	}
	return noAnswer
}

// longerQueue is about a queue that is longer than it should be: somebody who has the lock still waits.
func (d *difference) longerQueue(lock string) causes {
	c := d.lock(lock).suspect & victimKeeps
	for _, h := range d.service.holders(lock) {
		if p := d.leases[pair{lock, h.client}]; p.fromQueue && !p.confirmed {
			c |= d.notHandedOver(p) &^ overtaken
		}
	}
	return cmp.Or(c, wrongPlace)
}

// busy is about a client that is taken for one that waits, or has the lock already.
func (d *difference) busy(of pair) (c causes) {
	own := d.leases[of]
	if own != nil && own.reason == 0 {
		own = own.earlier // than the one that it was just granted
	}
	if own != nil {
		c = d.stillCounted(own)
	}
	if p := d.promoted[of.client]; p != nil && !p.confirmed {
		c |= d.notHandedOver(p)
	}
	return cmp.Or(c, busy)
}

// deadlock is about who was aborted. Production may see another cycle because it has other holders.
func (d *difference) deadlock(of pair) (c causes) {
	switch {
	case len(d.got.victims) == 0:
		if c = noVictim; d.got.form == "granted" {
			c |= d.tooSoon(of)
		}
	case len(d.want.victims) > 0:
		return wrongVictim
	default:
		c = needlessVictim
	}
	for _, l := range d.locks {
		c |= l.suspect
	}
	if claim := d.claim(of); claim != nil && !claim.granted() && claim.element.Prev() != nil {
		c |= overtaken // the ring may lead through the queue
	}
	if p := d.lock(of.lock).last; p != nil {
		if client := d.service.client(p.Client); client.waiting != nil {
			c |= d.stillCounted(p)
		}
	}
	return c
}

// change is about operations that only the holder of a lock can do, or who waits for it.
func (d *difference) change(of pair) causes {
	want, got := &d.want, &d.got
	switch {
	case want.form == "error" && got.form == "error":
		return noAnswer
	case want.form == "withdrawn" && got.form == "error":
		return requestLost | overtaken
	case want.form == "withdrawn":
		return d.tooSoon(of)
	case want.form == "error":
		if p := d.leases[of]; got.form == "released" && p != nil && p.reason == lease.CauseExpired {
			d.lock(of.lock).suspect |= lateRelease
		} else if got.form == "released" {
			d.lock(of.lock).suspect |= stranger
		}
		return d.wrongHolder(of)
	case got.form == "error", got.form == "withdrawn":
		return d.missing(of)
	}
	return d.lease(of, want.token, got.token, want.until, got.until)
}

// lease is about a lease that both know, with another token or another end.
func (d *difference) lease(of pair, token, gotToken lease.Token, until, gotUntil lease.Instant) causes {
	p := d.leases[of]
	c := causes(0)
	if gotToken > token || gotToken == token && gotUntil > until {
		c = d.lock(of.lock).suspect & lateRelease
	}
	switch {
	case gotToken != token && p != nil && p.fromQueue && !p.confirmed && (gotUntil != until || d.hasToken(of.lock, gotToken)):
		return c | overtaken // it had its turn at another time
	case gotToken > token:
		return cmp.Or(c, tokenSkipped)
	case gotToken < token && gotToken > d.lock(of.lock).told && d.lock(of.lock).lastKind != nil:
		d.blame = d.lock(of.lock).lastKind // a lease that began in the queue by the rules didn't, or not yet
		return 0
	case gotToken < token && p != nil && p.afterIdle:
		return tokenAfterIdle | counterReset
	case gotToken < token:
		return counterReset
	}
	off := gotUntil - until
	d.by = off
	length := tooLong
	if off < 0 {
		length = tooShort
	}
	switch {
	case off == d.off:
		return length
	case d.op.Kind == lease.Renew:
		return c | wrongRenewal
	case p != nil && p.fromQueue && !p.renewed && off > 0:
		if c |= lateStart; off <= p.chain+1 {
			c |= tooLong
		}
		if p.predecessor != nil && p.predecessor.reason != lease.CauseExpired {
			c |= d.stillCounted(p.predecessor)
		}
		return c
	case p != nil && p.fromQueue && !p.renewed && p.Mode == lease.Shared:
		c |= overtaken // it may have joined the other holders ahead of its turn
	case d.op.Kind == lease.Acquire:
		d.off = off
	}
	return c | length
}

// hasToken tells whether a lease of the lock has that token.
func (d *difference) hasToken(lock string, token lease.Token) bool {
	return slices.ContainsFunc(d.service.holders(lock), func(c *claim) bool { return c.token == token })
}

// wrongHolder is about somebody who is taken as the holder of a lock, and is not.
func (d *difference) wrongHolder(of pair) causes {
	p := d.leases[of]
	switch {
	case d.claim(of) == nil && p == nil:
		return stranger
	case p != nil && p.lostBy != nil || d.claim(of) == nil:
		return d.stillCounted(p)
	}
	return d.tooSoon(of)
}

// stillCounted is about a lease that is over, and is taken for one that lasts.
func (d *difference) stillCounted(p *leasePast) causes {
	switch {
	case p.lostBy != nil:
		d.blame = p.lostBy
	case p.reason == lease.CauseDeadlockVictim:
		return victimKeeps
	case p.reason != lease.CauseExpired:
		return releaseIgnored
	}
	c := d.lock(p.Lock).suspect & lateRelease
	if p.fromQueue && !p.renewed {
		c |= lateStart
	}
	return c | tooLong
}

// tooSoon is about somebody who got a lock, and has to wait for it.
func (d *difference) tooSoon(of pair) (c causes) {
	c = d.lock(of.lock).suspect & (lateRelease | stranger) // which may have taken the lock from its holder
	mode := d.op.Mode
	if claim := d.claim(of); claim != nil {
		mode = claim.mode
	}
	for _, h := range d.service.holders(of.lock) {
		if h.mode == lease.Shared && mode == lease.Shared {
			continue // they can share the lock, but others wait
		}
		switch p := d.leases[pair{of.lock, h.client}]; {
		case p.wonBy != nil:
			d.blame = p.wonBy
		case p.fromQueue && !p.confirmed:
			c |= overtaken
		default:
			c |= twoHolders
		}
		if h.expiresAt-d.service.now <= 1 {
			c |= tooShort
		}
	}
	return cmp.Or(c, overtaken)
}

// missing is about somebody who has a lease or waits, and is taken for somebody who doesn't.
func (d *difference) missing(of pair) causes {
	p := d.leases[of]
	if c := d.claim(of); c != nil && !c.granted() || p == nil {
		if p != nil {
			d.blame = p.lostBy
		}
		return requestLost
	}
	d.blame = p.wonBy
	until := p.Until
	if d.op.Kind == lease.Renew {
		until = p.was
	}
	switch early := until-d.service.now <= 1; {
	case p.confirmed || !p.fromQueue:
		return tooShort
	case early:
		return d.notHandedOver(p) | tooShort
	}
	return d.notHandedOver(p)
}

// notHandedOver is about a lease that began in the queue, and of which production doesn't know: somebody else got
// it, or the one before lasts.
func (d *difference) notHandedOver(p *leasePast) causes {
	c := causes(0)
	if p.predecessor != nil {
		c = d.stillCounted(p.predecessor)
	}
	if p.rivals || c == 0 {
		c |= overtaken
	}
	return c
}

// of says whose lease or request is shown, and of which lock.
func (d *difference) of(s shown) pair {
	if d.op.Kind == lease.Status {
		return pair{s.name, d.op.Client}
	}
	return pair{d.op.Lock, s.name}
}

// view is about the first thing that an inspect or a status shows otherwise.
func (d *difference) view() causes {
	want, got := map[string]shown{}, map[string]shown{}
	for _, s := range d.want.claims {
		want[s.name] = s
	}
	for _, s := range d.got.claims {
		got[s.name] = s
		switch right, there := want[s.name]; {
		case s.token == 0 || right == s:
		case !there || right.token == 0:
			if p := d.leases[d.of(s)]; p != nil && p.reason == lease.CauseExpired && p.Until == s.until && p.lostBy == nil {
				return tooLong // it is shown with the right end, which has passed
			}
			return d.wrongHolder(d.of(s))
		case right.token != s.token || right.until != s.until:
			return d.lease(d.of(s), right.token, s.token, right.until, s.until)
		}
	}
	for _, s := range d.want.claims {
		if other, there := got[s.name]; !there || other.token == 0 && s.token != 0 {
			return d.missing(d.of(s))
		} else if other.mode != s.mode {
			return wrongMode
		}
	}
	if d.want.age != d.got.age {
		return wrongAge
	}
	return overtaken // the queue is in another order
}

package review

import (
	"maps"
	"slices"

	"github.com/leasekeeper/lkactor/lockactor/lease"
)

// follow brings the service to the state that production's answer shows, as far as it shows one.
func (d *difference) follow(k *Kind) {
	of, want, got := pair{d.op.Lock, d.op.Client}, &d.want, &d.got
	switch d.op.Kind {
	case lease.Acquire:
		if !slices.Equal(want.victims, got.victims) {
			d.abort()
		}
		if want.form == "granted" && got.form != "granted" {
			d.service.lock(of.lock).counter = want.token - 1
		}
		switch {
		case got.form == "granted":
			d.hold(k, of, d.op.Mode, got.token, got.until)
		case got.form == "queued":
			d.ttls[of] = d.op.TTL
			d.wait(k, of, d.op.Mode)
		case want.form == "granted" || want.form == "queued":
			d.leave(k, of)
		}
	case lease.Renew:
		switch p := d.leases[of]; {
		case got.form == "renewed" && p != nil:
			d.hold(k, of, p.Mode, got.token, got.until)
		case got.form == "renewed":
			d.hold(k, of, lease.Exclusive, got.token, got.until)
		case want.form == "renewed":
			d.lose(k, of)
		}
	case lease.Inspect, lease.Status:
		if slices.Contains(forms[d.op.Kind], got.form) {
			d.show(k)
		}
	case lease.Write:
		if got.form == "ok" {
			d.service.setValue(of.lock, d.op.Key, d.op.Value, true, max(d.lock(of.lock).wrote, d.op.Token))
		} else {
			d.service.setValue(of.lock, d.op.Key, d.old, d.old != "", d.lock(of.lock).wrote)
		}
	case lease.Read:
		value, stored := got.value.(string)
		d.service.setValue(of.lock, d.op.Key, value, stored, d.lock(of.lock).wrote)
	}
}

// hold gives a client a lease. If others can't have the lock at the same time, the later grant counts.
func (d *difference) hold(k *Kind, of pair, mode lease.Mode, token lease.Token, until lease.Instant) {
	if token < 1 {
		return
	}
	d.service.erase(of.lock, of.client)
	var wonBy *Kind
	if mode == lease.Exclusive || d.service.lock(of.lock).heldIn(lease.Exclusive) {
		for _, h := range d.service.holders(of.lock) {
			if p := d.leases[of]; p != nil && p.lostBy != nil && d.op.Kind != lease.Acquire {
				return // it was granted before the other one
			}
			d.leases[pair{of.lock, h.client}].lostBy, wonBy = k, k
			d.service.erase(of.lock, h.client)
		}
	}
	d.service.insert(claim{pair: of, mode: mode, token: token, expiresAt: until})
	if mode == lease.Exclusive || d.op.Kind == lease.Acquire {
		d.service.lock(of.lock).counter = token
	}
	p := d.leases[of]
	p.Until, p.lostBy, p.wonBy = until, nil, wonBy
}

// wait puts a client into the queue: back to its head if it has come out of it by the rules. If nobody else
// has the lock, the one before still does.
func (d *difference) wait(k *Kind, of pair, mode lease.Mode) {
	c, last := d.claim(of), d.lock(of.lock).last
	if c != nil && !c.granted() {
		return
	}
	first := c != nil && d.leases[of].fromQueue
	if first {
		last = d.leases[of].predecessor
	}
	if c != nil {
		d.service.erase(of.lock, of.client)
	}
	d.idle(k, of.client)
	if len(d.service.holders(of.lock)) == 0 && last != nil && last.Client != of.client && d.claim(last.pair()) == nil {
		d.leases[last.pair()] = last
		d.service.insert(claim{pair: last.pair(), mode: last.Mode, token: last.Token, expiresAt: last.Until})
		d.service.lock(of.lock).counter = last.Token
	}
	request := claim{pair: of, mode: mode, ttl: d.ttls[of]}
	if !first {
		d.service.insert(request)
		return
	}
	image := d.service.image(of.lock)
	image.claims = slices.Insert(image.claims, d.service.lock(of.lock).holders.Len(), request)
	d.service.restore(of.lock, image)
}

// lose takes a lease from a client: if production has never said that it was its turn, it still waits.
func (d *difference) lose(k *Kind, of pair) {
	if p := d.leases[of]; p.fromQueue && !p.confirmed {
		d.wait(k, of, p.Mode)
	} else {
		d.leave(k, of)
	}
}

// idle has a client wait for nothing.
func (d *difference) idle(k *Kind, client string) {
	if c := d.service.client(client); c.waiting != nil {
		d.leave(k, pair{c.waiting.lock, client})
	}
}

// leave ends what a client has of a lock, as a release would.
func (d *difference) leave(k *Kind, of pair) {
	c := d.claim(of)
	if c == nil {
		return
	}
	if c.granted() {
		d.leases[of].lostBy = k
	}
	d.service.release(c, lease.CauseReleased)
}

// show is for an inspect or a status: who is shown has it, and who is not has nothing.
func (d *difference) show(k *Kind) {
	there := map[string]bool{}
	for _, s := range d.got.claims {
		there[s.name] = true
	}
	for _, s := range d.want.claims {
		of := d.of(s)
		if p := d.leases[of]; !there[s.name] && p != nil {
			p.lostBy = k
		}
		if !there[s.name] || s.token == 0 && d.op.Kind == lease.Inspect { // whose queue is made anew
			d.service.erase(of.lock, of.client)
		}
	}
	for _, s := range d.got.claims {
		if of := d.of(s); s.token == 0 {
			d.wait(k, of, modeOf(s))
		} else if c := d.claim(of); c == nil || c.token != s.token || c.expiresAt != s.until {
			d.hold(k, of, modeOf(s), s.token, s.until)
		}
	}
	if c := d.service.client(d.op.Client); c.Age != 0 && d.got.age > 0 {
		c.Age = lease.Age(d.got.age)
	}
}

func modeOf(s shown) lease.Mode {
	if s.mode == lease.Shared.String() {
		return lease.Shared
	}
	return lease.Exclusive
}

// abort takes back the aborts by the rules, and aborts whom production has aborted.
func (d *difference) abort() {
	for _, lock := range slices.Sorted(maps.Keys(d.undo)) {
		d.service.restore(lock, d.undo[lock])
		d.lock(lock).last = nil
	}
	d.agesUnknown = true
	for _, v := range d.victims {
		d.service.client(v.Name).Age = v.Age
	}
	for _, name := range d.got.victims {
		c := d.service.client(name)
		d.idle(nil, name)
		for _, held := range c.leases() {
			of := pair{held.lock, name}
			d.leave(nil, of)
			d.leases[of].reason = lease.CauseDeadlockVictim
		}
		if c.waiting == nil && len(c.held) == 0 {
			c.Age = 0 // it is unregistered
		}
	}
}

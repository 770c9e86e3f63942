package randomlog

import (
	"slices"
	"strings"
)

// This file has the random actions from which [Log] builds a log. Each action advances the clock
// and logs one or a few operations. Because find sometimes returns an unsuitable client, some of
// these operations are rejected.

// acquire requests a random lock.
func (g *plainGen) acquire() {
	g.tick()
	client, _ := g.find(isIdle)
	g.emitAcquire(client, g.lock(), g.percent(g.p.shared))
}

// acquireAnother makes a holder request one more lock.
func (g *plainGen) acquireAnother() {
	g.tick()
	client, _ := g.find(func(s clientState) bool { return isIdle(s) && isHolding(s) })
	g.emitAcquire(client, g.lock(), g.percent(g.p.shared))
}

// closeCycle finds a waiter that holds a lock, and makes its blocker request that lock.
func (g *plainGen) closeCycle() {
	g.tick()
	_, waiter := g.find(func(s clientState) bool { return isWaiting(s) && isHolding(s) })
	holder, _ := g.find(func(s clientState) bool {
		return isIdle(s) && slices.Contains(s.holds, waiter.waiting)
	})
	g.emitAcquire(holder, g.lockFrom(waiter.holds), g.percent(g.p.shared))
}

// emitAcquire logs an acquire. The exclusive mode is sometimes explicit and sometimes omitted.
func (g *plainGen) emitAcquire(client, lock string, shared bool) {
	ttl := g.ttl()
	args := []any{client, lock, ttl}
	switch {
	case shared:
		args = append(args, "shared")
	case g.percent(30):
		args = append(args, "exclusive")
	}
	result := g.emit("acquire", args...)
	if strings.HasPrefix(result, `"error`) {
		return
	}
	g.acquires[lock]++
	g.freeAt[lock] = max(g.freeAt[lock], g.now) + ttl
}

// renewOwn renews a current lease.
func (g *plainGen) renewOwn() {
	g.tick()
	client, s := g.find(isHolding)
	g.renew(client, g.lockFrom(s.holds))
}

func (g *plainGen) renewAny() {
	g.tick()
	g.renew(g.client(), g.lock())
}

func (g *plainGen) renew(client, lock string) {
	ttl := g.ttl()
	g.emit("renew", client, lock, ttl)
	g.freeAt[lock] = max(g.freeAt[lock], g.now+ttl)
}

// releaseOwn releases a current lease.
func (g *plainGen) releaseOwn() {
	g.tick()
	client, s := g.find(isHolding)
	g.emit("release", client, g.lockFrom(s.holds))
}

// withdraw releases a queued request.
func (g *plainGen) withdraw() {
	g.tick()
	client, s := g.find(isWaiting)
	lock := s.waiting
	if lock == "" {
		lock = g.lock()
	}
	g.emit("release", client, lock)
}

func (g *plainGen) releaseAny() {
	g.tick()
	g.emit("release", g.client(), g.lock())
}

// lockFrom returns one of locks, or a random lock if the list is empty.
func (g *plainGen) lockFrom(locks []string) string {
	if len(locks) == 0 {
		return g.lock()
	}
	return pick(g, locks)
}

func (g *plainGen) inspect() {
	g.tick()
	g.emit("inspect", g.lock())
}

func (g *plainGen) status() {
	g.tick()
	g.emit("status", g.client())
}

// write stores a value. Its token may be current, stale or not yet issued.
func (g *plainGen) write() {
	g.tick()
	at := lockKey{g.lock(), g.key()}
	if len(g.recentWrites) > 0 && g.percent(50) {
		at = pick(g, g.recentWrites)
	}
	token := 1 + g.rng.Int64N(g.acquires[at.lock]+1)
	if g.percent(50) {
		token = max(1, g.acquires[at.lock]-g.rng.Int64N(3))
	}
	g.emit("write", at.lock, at.key, "v"+encode(len(g.ops)), token)
	g.recentWrites = append(g.recentWrites, at)
	if len(g.recentWrites) > maxRecentWrites {
		g.recentWrites = g.recentWrites[1:]
	}
}

// read usually reads a key that was written recently.
func (g *plainGen) read() {
	g.tick()
	at := lockKey{g.lock(), g.key()}
	if len(g.recentWrites) > 0 && g.percent(guidedPercent) {
		at = pick(g, g.recentWrites)
	}
	g.emit("read", at.lock, at.key)
}

// skipAhead advances the clock far enough for several consecutive leases to expire.
func (g *plainGen) skipAhead() {
	g.now += 2 + g.rng.Int64N(12)
	g.emit("inspect", g.lock())
}

// expireAll advances the clock to the time when all queues will have drained, or to just before or
// well after that time.
func (g *plainGen) expireAll() {
	end := g.now
	for _, lock := range g.locks {
		end = max(end, g.freeAt[lock])
	}
	g.now = max(g.now, end+pick(g, []int64{-1, 0, 0, 1, 1000}))
	g.emit("inspect", g.lock())
}

// goBack moves the timestamps backward, which must not set the service's clock back (O11).
func (g *plainGen) goBack() {
	g.now -= 1 + g.rng.Int64N(30)
	g.emit("inspect", g.lock())
}

// transact runs one step of a client's transaction: it acquires the next lock, or releases all of
// them at the end.
func (g *plainGen) transact() {
	g.tick()
	client, s := g.find(isIdle)
	plan, started := g.plans[client]
	switch {
	case !started:
		size := min(len(g.locks), 2+g.rng.IntN(3))
		plan = g.sample(g.locks, size)
	case len(plan) == 0 || g.percent(3):
		delete(g.plans, client)
		for _, lock := range s.holds {
			g.emit("release", client, lock)
		}
		return
	}
	g.emitAcquire(client, plan[0], g.percent(g.p.shared))
	g.plans[client] = plan[1:]
}

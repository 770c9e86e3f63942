package randomlog

// The actions in this file build a deadlock, unless the existing leases and waiters prevent it.

// cycle makes two to four clients acquire one lock each, and then request the next client's lock.
func (g *plainGen) cycle() { g.makeCycle(0) }

// crowdedCycle is like cycle, but queues other clients before the cycle closes. They become part of
// it, so breaking it may take several victims (D6).
func (g *plainGen) crowdedCycle() { g.makeCycle(2 + g.rng.IntN(8)) }

func (g *plainGen) makeCycle(bystanders int) {
	size := min(2+g.rng.IntN(3), len(g.clients), len(g.locks))
	if size < 2 {
		g.acquire()
		return
	}
	g.maybeExpireAll()
	clients := g.sample(g.clients, size)
	locks := g.sample(g.locks, size)
	for _, i := range g.rng.Perm(size) {
		g.pause()
		g.emitAcquire(clients[i], locks[i], g.percent(g.p.shared/2))
	}
	for range bystanders {
		g.pause()
		client, _ := g.find(isIdle)
		g.emitAcquire(client, pick(g, locks), g.percent(g.p.shared))
	}
	for _, i := range g.rng.Perm(size) {
		g.pause()
		g.emitAcquire(clients[i], locks[(i+1)%size], g.percent(g.p.shared/2))
	}
}

// readersCycle makes several readers wait for a writer, which then requests the lock that they
// share.
func (g *plainGen) readersCycle() {
	size := min(2+g.rng.IntN(4), len(g.clients))
	if size < 3 || len(g.locks) < 2 {
		g.acquire()
		return
	}
	g.maybeExpireAll()
	clients := g.sample(g.clients, size)
	locks := g.sample(g.locks, 2)
	writer := clients[0]
	readers := clients[1:]
	g.emitAcquire(writer, locks[0], false)
	for _, reader := range readers {
		g.pause()
		g.emitAcquire(reader, locks[1], true)
	}
	for _, reader := range readers {
		g.pause()
		g.emitAcquire(reader, locks[0], g.percent(g.p.shared))
	}
	g.pause()
	g.emitAcquire(writer, locks[1], false)
}

// maybeExpireAll usually calls expireAll, so that clients are not busy.
func (g *plainGen) maybeExpireAll() {
	if g.percent(guidedPercent) {
		g.expireAll()
	}
}

// pause advances the clock by at most a second, so that the leases last until the cycle closes.
func (g *plainGen) pause() {
	if g.percent(15) {
		g.now++
	}
}

// sample returns n distinct elements of list in random order.
func (g *plainGen) sample(list []string, n int) []string {
	var chosen []string
	for _, i := range g.rng.Perm(len(list))[:n] {
		chosen = append(chosen, list[i])
	}
	return chosen
}

package randomlog

import (
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// This file generates sets (N15); see lease.Claim. The setups below build the cases that random
// actions rarely reach.

// single returns a request that has the claim in its own fields, and not in a set.
func single(c *pb.Claim) *pb.AcquireRequest {
	return &pb.AcquireRequest{
		Lock: c.Lock, Mode: c.Mode, Ttl: c.Ttl, NoWait: c.NoWait, MaxQueue: c.MaxQueue,
		MinHold: c.MinHold, Limit: c.Limit, Latest: c.Latest, Once: c.Once,
	}
}

// claimsOf returns the locks of a request in either form.
func claimsOf(r *pb.AcquireRequest) []*pb.Claim {
	if len(r.Locks) > 0 {
		return r.Locks
	}
	return []*pb.Claim{{
		Lock: r.Lock, Mode: r.Mode, Ttl: r.Ttl, NoWait: r.NoWait, MaxQueue: r.MaxQueue,
		MinHold: r.MinHold, Limit: r.Limit, Latest: r.Latest, Once: r.Once,
	}}
}

// requestedLock returns a lock of the last acquire of c.
func (g *liveGen) requestedLock(c *client) string { return choose(g, claimsOf(c.last)...).Lock }

// acquireSet requests a random set. Many sets come from a new session and have no option that makes
// them keep their locks, because only those move (N15).
func (g *liveGen) acquireSet(c *client) {
	movable := g.percent(55)
	if movable && len(g.session(c).GetLeases()) > 0 {
		g.close(c)
		g.open(c)
	}
	size := min(g.p.locks, choose(g, 1, 2, 2, 2, 2, 3, 3, 4))
	req := &pb.AcquireRequest{}
	for _, i := range g.rng.Perm(g.p.locks)[:size] {
		claim := g.claim(lockName(i))
		if movable {
			claim.NoWait = false
			claim.MaxQueue = 0
			claim.Latest = 0
		}
		req.Locks = append(req.Locks, claim)
	}
	g.sendAcquire(c, req)
}

// releaseLock releases the lease that c has on a lock, if any.
func (g *liveGen) releaseLock(c *client, lock string) {
	for _, l := range g.session(c).GetLeases() {
		if l.Lock == lock {
			g.send(c.user, &pb.ReleaseRequest{SessionId: c.id, Lock: lock, Token: l.Token})
		}
	}
}

// restlessSets makes a few sets move about as often as they may. Two sessions alternate in holding
// two of their locks, so that one is always busy.
func (g *liveGen) restlessSets() {
	holders := g.clients[:2]
	locks := g.rng.Perm(g.p.locks)
	take := func(i int) { g.sendAcquire(holders[i%2], &pb.AcquireRequest{Lock: lockName(locks[i%2])}) }
	take(0)
	for _, c := range g.clients[2:choose(g, 3, 4, 6)] {
		req := &pb.AcquireRequest{}
		for _, i := range locks[:choose(g, 2, 3, g.p.locks)] {
			mode := choose(g, pb.Mode_MODE_EXCLUSIVE, pb.Mode_MODE_EXCLUSIVE, pb.Mode_MODE_SHARED)
			req.Locks = append(req.Locks, &pb.Claim{Lock: lockName(i), Mode: mode, Ttl: choose(g, nil, g.duration())})
		}
		g.sendAcquire(c, req)
	}
	for i := range choose(g, 15, 16, 17, 17, 18, 20) {
		take(i + 1)
		g.releaseLock(holders[i%2], lockName(locks[i%2]))
	}
}

// setEntersPool lets a set move to the head of a semaphore's queue, where its lower limit would
// close a deadlock between two other sessions: one waits for the semaphore, and holds a lock that a
// holder of the semaphore waits for (N15).
func (g *liveGen) setEntersPool() {
	const pool, table, gate = "L0", "L1", "L2"
	slot := func(limit uint32) *pb.Claim { return &pb.Claim{Lock: pool, Mode: pb.Mode_MODE_SHARED, Limit: limit} }
	roles := g.shuffledClients()
	gatekeeper, mover, inside, outside, running := roles[0], roles[1], roles[2], roles[3], roles[4]

	g.sendAcquire(gatekeeper, &pb.AcquireRequest{Lock: gate, Ttl: durationpb.New(time.Millisecond)})
	if g.percent(30) { // the set then keeps from the start
		g.sendAcquire(mover, &pb.AcquireRequest{Lock: "L3"})
	}
	g.sendAcquire(mover, &pb.AcquireRequest{Locks: []*pb.Claim{{Lock: gate}, slot(choose[uint32](g, 1, 1, 1, 2))}})
	g.sendAcquire(inside, single(slot(2)))
	g.sendAcquire(running, single(slot(2)))
	g.sendAcquire(outside, &pb.AcquireRequest{Lock: table})
	g.sendAcquire(outside, single(slot(2)))
	g.sendAcquire(inside, &pb.AcquireRequest{Lock: table})
	if g.percent(50) {
		g.releaseLock(gatekeeper, gate)
	}
	g.now += time.Millisecond
}

// setReachesVersion lets a set reach the lock of its version after requests that arrived later. It
// must queue behind them, also if they have the same version (N13, N15).
func (g *liveGen) setReachesVersion() {
	const gate, work = "L0", "L1"
	roles := g.shuffledClients()
	gatekeeper, worker, mover := roles[0], roles[1], roles[2]
	version := g.version() + 5 // so that it is not replaced at once
	value := g.value()

	g.sendAcquire(gatekeeper, &pb.AcquireRequest{Lock: gate})
	g.sendAcquire(worker, &pb.AcquireRequest{Lock: work})
	g.sendAcquire(mover, &pb.AcquireRequest{Locks: []*pb.Claim{{Lock: gate}, {Lock: work, Latest: version, Once: value}}})
	g.sendAcquire(roles[3], &pb.AcquireRequest{Lock: work, Latest: version})
	g.sendAcquire(roles[4], &pb.AcquireRequest{Lock: work})
	g.releaseLock(gatekeeper, gate)
	if g.percent(30) {
		g.send(worker.user, &pb.MarkDoneRequest{Lock: work, Once: value, Token: 1})
	}
}

// setClosesCycle lets a set that keeps its locks run into a deadlock at its turn, which a release
// or an expiry gives it. Instead, it may find that the work of its last lock is done (N15).
func (g *liveGen) setClosesCycle() {
	const first, gate, table = "L0", "L1", "L2"
	roles := g.shuffledClients()
	gatekeeper, mover, other := roles[0], roles[1], roles[2]
	value := g.value()

	g.sendAcquire(gatekeeper, &pb.AcquireRequest{Lock: gate, Ttl: durationpb.New(time.Millisecond)})
	g.sendAcquire(other, &pb.AcquireRequest{Lock: table})
	claims := []*pb.Claim{{Lock: first, MaxQueue: 1, MinHold: g.duration()}, {Lock: gate}, {Lock: table, Once: value}}
	g.sendAcquire(mover, &pb.AcquireRequest{Locks: claims})
	g.sendAcquire(other, &pb.AcquireRequest{Lock: choose(g, first, gate)})
	if g.percent(25) {
		g.send(other.user, &pb.MarkDoneRequest{Lock: table, Once: value, Token: 1})
	}
	if g.percent(50) {
		g.releaseLock(gatekeeper, gate)
	}
	g.now += time.Millisecond
	g.send(mover.user, &pb.AcquireRequest{SessionId: mover.id, Seq: mover.seq})
}

func (g *liveGen) shuffledClients() (clients []*client) {
	for _, i := range g.rng.Perm(len(g.clients)) {
		clients = append(clients, g.clients[i])
	}
	return clients
}

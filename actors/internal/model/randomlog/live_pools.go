package randomlog

import (
	"math"

	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// This file generates the commands that resize a pool. Most of the file is setups for the deadlocks
// that a resize can cause, which random actions rarely reach. In them, a table is any other lock,
// inside holds a slot, outside waits for one, and mover asks for a set.

// slotOf returns a claim on one slot of a semaphore.
func slotOf(lock string, limit uint32) *pb.Claim {
	return &pb.Claim{Lock: lock, Mode: pb.Mode_MODE_SHARED, Limit: limit}
}

// resize stores a random size for a random lock, or removes its size.
func (g *liveGen) resize() {
	req := &pb.ResizeRequest{Lock: g.lock(), RequirePool: g.percent(30)}
	if g.percent(75) {
		req.Size = new(choose[uint32](g, 0, 0, 0, 1, 1, 1, 2, 2, 3, 5, 100, math.MaxUint32))
	}
	g.send(choose(g, "admin", "alice", ""), req)
	if g.percent(30) {
		g.send("viewer", &pb.GetLockRequest{Lock: req.Lock})
	}
}

// crowdedPool builds cycles through a pool that are harmless while it is large or paused, and then
// turns it down. The pool's holders wait for tables, whose holders wait for the pool.
func (g *liveGen) crowdedPool() {
	const pool = "L0"
	limit := choose[uint32](g, 1, 2, 4, math.MaxUint32)
	slot := slotOf(pool, limit)
	table := func(sharedPercent int) *pb.Claim {
		claim := &pb.Claim{Lock: lockName(1 + g.rng.IntN(2))}
		if g.percent(sharedPercent) {
			claim.Mode = pb.Mode_MODE_SHARED
			claim.Limit = choose[uint32](g, 0, 0, 2, 3)
		}
		return claim
	}
	roles := g.shuffledClients()
	running, mover := roles[0], roles[1]
	split := 2 + choose(g, 1, 2, 3, 7)
	inside := roles[2:split]
	outside := roles[split:choose(g, split+1, split+2, len(roles))]

	g.send("admin", &pb.ResizeRequest{Lock: pool, Size: new(uint32(len(inside) + 1))})
	g.sendAcquire(running, single(slot))
	for _, c := range inside {
		g.sendAcquire(c, single(slot))
	}
	if g.percent(40) {
		g.send("admin", &pb.ResizeRequest{Lock: pool, Size: new(uint32(0))})
	}
	if g.percent(50) {
		g.sendAcquire(mover, &pb.AcquireRequest{Locks: []*pb.Claim{slot, {Lock: "L3"}}})
	}
	for _, c := range outside {
		if g.percent(25) { // max_queue makes the set keep its table
			kept := table(90)
			kept.MaxQueue = 100
			g.sendAcquire(c, &pb.AcquireRequest{Locks: []*pb.Claim{kept, slot}})
			continue
		}
		g.sendAcquire(c, single(table(90)))
		g.sendAcquire(c, single(slot))
	}
	for _, c := range inside {
		g.sendAcquire(c, single(table(30)))
	}
	g.send("viewer", &pb.GetWaitChainRequest{SessionId: inside[0].id})
	g.send("admin", &pb.ResizeRequest{Lock: pool, Size: choose(g, nil, new(uint32(1)), new(uint32(1)), new(uint32(2)))})
}

// resizeGivesTurn removes the size of a pool whose waiters name different limits. The first is a
// set, which then has its turn, while the lower limit of the second closes a deadlock (N16).
func (g *liveGen) resizeGivesTurn() {
	const pool, table, other = "L0", "L1", "L2"
	roles := g.shuffledClients()
	inside, outside, mover := roles[0], roles[1], roles[2]

	g.sendAcquire(inside, single(slotOf(pool, 3)))
	g.send("admin", &pb.ResizeRequest{Lock: pool, Size: new(uint32(0))})
	g.sendAcquire(mover, &pb.AcquireRequest{Locks: []*pb.Claim{slotOf(pool, 3), {Lock: other}}})
	g.sendAcquire(outside, &pb.AcquireRequest{Lock: table})
	g.sendAcquire(outside, single(slotOf(pool, 1)))
	g.sendAcquire(inside, &pb.AcquireRequest{Lock: table})
	g.send("admin", &pb.ResizeRequest{Lock: pool})
}

// raiseGivesTurn makes room in a pool for a set that keeps its locks. The set then closes a
// deadlock at its next lock. The resize is not the cause of that deadlock (N15, N16).
func (g *liveGen) raiseGivesTurn() {
	const pool, table, next = "L0", "L1", "L2"
	roles := g.shuffledClients()
	running, mover, other := roles[0], roles[1], roles[2]

	g.send("admin", &pb.ResizeRequest{Lock: pool, Size: new(uint32(1))})
	g.sendAcquire(running, single(slotOf(pool, 2)))
	g.sendAcquire(other, &pb.AcquireRequest{Lock: next})
	g.sendAcquire(mover, &pb.AcquireRequest{Lock: table})
	g.sendAcquire(mover, &pb.AcquireRequest{Locks: []*pb.Claim{slotOf(pool, 2), slotOf(next, 3)}})
	g.sendAcquire(other, &pb.AcquireRequest{Lock: table})
	g.send("admin", &pb.ResizeRequest{Lock: pool, Size: new(uint32(2))})
}

// abortSparesWaiter turns down a pool while two of its holders wait for a table. The second is
// deadlocked only because the first is queued ahead of it. Once the first is aborted, the second
// needs fewer of the table's holders to leave, or can join them (N11, N16).
func (g *liveGen) abortSparesWaiter() {
	const pool, table = "L0", "L1"
	roles := g.shuffledClients()
	first, second, outside, running := roles[0], roles[1], roles[2], roles[3]

	for _, c := range []*client{first, second, running} {
		g.sendAcquire(c, single(slotOf(pool, 3)))
	}
	g.sendAcquire(running, single(slotOf(table, 2)))
	g.sendAcquire(outside, single(slotOf(table, 2)))
	g.sendAcquire(outside, single(slotOf(pool, 3)))
	g.sendAcquire(first, choose(g, single(slotOf(table, 1)), &pb.AcquireRequest{Lock: table}))
	g.sendAcquire(second, single(slotOf(table, choose[uint32](g, 2, 2, 3))))
	g.send("admin", &pb.ResizeRequest{Lock: pool, Size: new(choose[uint32](g, 1, 2))})
}

package deadlock

import (
	"cmp"
	"math"
	"slices"

	"github.com/leasekeeper/lkactor/lockactor/lease"
)

// This file has the depth-first search of the wait-for graph, and chooses the victims under the
// rule AnyCycle. The requester is the client that has just joined a queue.

// noPath is the cost of a path that does not exist.
const noPath lease.Age = math.MaxInt64

// lockMarks holds what one search has computed about a lock. See victims for the two passes and the
// definition of cost.
type lockMarks struct {
	search     uint64
	nextHolder int         // the holder that pass 1 examines next
	out        lease.Age   // the cost of the cheapest path from the lock to the requester
	in         lease.Age   // the cost of the cheapest path from the requester to the lock
	rear       *clientNode // the rearmost waiter at which a path enters the queue
	subIndex   int         // in the subgraph, if one has been copied
}

// clientMarks holds what one search has computed about a waiter.
type clientMarks struct {
	search  uint64
	in      lease.Age // the lowest cost of a path from the requester that enters the queue here
	reached bool      // a path enters the queue here or farther back
	victim  bool

	copied   bool // it is in the subgraph
	subIndex int  // in the subgraph
}

// victims returns the clients to abort under the rule AnyCycle, youngest first. The current search
// must have found a cycle through r.
//
// The rules abort the youngest client on any cycle and then search again, which is quadratic if
// there are many victims (D3 to D6). One search is usually enough, because a client is aborted if
// and only if it is the youngest member of some cycle: aborting younger clients leaves that cycle
// intact. [FindVictims] describes the exception.
//
// Let the cost of a path be the highest age on it. A client is then a victim if its age exceeds
// the costs of both the cheapest path from r to it and the cheapest path from it back to r. In
// this example, numbers are ages, letters are locks, and r has age 2:
//
//	             ┌─▶ 5 ─▶ B ─▶ 3 ─┐
//	r ─▶ A ──────┤                ├─▶ C ─▶ r       client ─▶ lock: waits for
//	  (shared)   └─▶ 4 ───────────┘                lock ─▶ client: is held by
//
// Suppose that 4 is ahead of 3 in C's queue. The path to client 5 costs 2 and the path back costs
// 3, so 5 is a victim. Client 4 is also a victim, with costs 2 and 0. Client 3 survives, because
// the only path to it costs 5. The requester survives too, because its cheapest cycle costs 4.
//
// Every cycle passes through r, so the rest of the graph is acyclic. Pass 1, which is searchFrom,
// computes the costs back to r depth first. Pass 2 computes the costs from r in topological order.
// Each pass examines a reachable holder or waiter at most twice, so the cost is linear.
func (g *Graph) victims(r *clientNode) []*lease.ClientInfo {
	var victims []*lease.ClientInfo
	// consider makes c a victim if c is the youngest client on a cycle. others is the highest age
	// among the other clients on that cycle.
	consider := func(c *clientNode, others lease.Age) {
		if marks := g.marks(c); c.age > others && !marks.victim {
			marks.victim = true
			victims = append(victims, c.client)
		}
	}

	// This is pass 2. The reverse of pass 1's postorder is a topological order.
	consider(r, r.waitsFor.out)
	g.enterQueue(r, r.age)
	for _, l := range slices.Backward(g.finished) {
		if l.out == noPath {
			continue
		}
		// A path that enters the queue can take a detour through any waiter ahead.
		behind := noPath
		for c := l.rear; c != nil; c = c.link.Ahead() {
			consider(c, max(behind, l.out))
			behind = min(behind, g.marks(c).in)
		}
		for i := range l.holders.Len() {
			if c := l.holders.At(i).clientNode; c != r && c.reachesRequester() {
				g.summary.Visits++
				consider(c, max(l.in, c.waitsFor.out))
				g.enterQueue(c, max(l.in, c.age))
			}
		}
	}

	slices.SortFunc(victims, func(a, b *lease.ClientInfo) int { return cmp.Compare(b.Age, a.Age) })
	return victims
}

// searchFrom starts a new search, which follows the edges to holders from the given locks. It lists
// the locks that it reaches in g.finished, and computes their lockMarks.out. Any argument may be
// nil.
//
// If there are cycles that avoid the requester r, only the lock at which the search begins is sure
// to learn of a path to r.
func (g *Graph) searchFrom(r *clientNode, locks ...*lockNode) {
	g.search++
	g.finished = g.finished[:0]
	for _, l := range locks {
		if l != nil && l.search != g.search {
			g.descend(l, r)
		}
	}
}

// descend searches depth first from a lock that the current search has not reached yet.
func (g *Graph) descend(start *lockNode, r *clientNode) {
	g.push(start)
	for len(g.stack) > 0 {
		l := g.stack[len(g.stack)-1]
		if l.nextHolder == l.holders.Len() {
			g.finished = append(g.finished, l)
			g.stack = g.stack[:len(g.stack)-1]
			continue
		}

		g.summary.Visits++
		holder := l.holders.At(l.nextHolder).clientNode
		next := holder.waitsFor
		if holder == r {
			l.out = 0
		} else if next != nil {
			if next.search != g.search {
				g.push(next)
				continue // return to this holder when its lock is finished
			}
			costThroughHolder := max(holder.age, next.out)
			l.out = min(l.out, costThroughHolder)
		}
		l.nextHolder++
	}
}

func (g *Graph) push(l *lockNode) {
	l.lockMarks = lockMarks{search: g.search, out: noPath, in: noPath}
	g.stack = append(g.stack, l)
}

// reachesRequester reports whether the current search has found a path from c to the requester. c
// must be reachable from the requester.
func (c *clientNode) reachesRequester() bool { return c.waitsFor != nil && c.waitsFor.out != noPath }

// enterQueue records that a path with the given cost enters a queue at waiter c.
func (g *Graph) enterQueue(c *clientNode, cost lease.Age) {
	l := c.waitsFor
	l.in = min(l.in, cost)
	marks := g.marks(c)
	marks.in = min(marks.in, cost)
	if !marks.reached {
		l.rear = c
	}
	// Stop at the first waiter that was reached before, because all those ahead of it were too.
	for ; c != nil && !g.marks(c).reached; c = c.link.Ahead() {
		g.summary.Visits++
		c.reached = true
	}
}

// marks returns the marks of c. It first resets them if they belong to an earlier search.
func (g *Graph) marks(c *clientNode) *clientMarks {
	if c.search != g.search {
		c.clientMarks = clientMarks{search: g.search, in: noPath}
	}
	return &c.clientMarks
}

package deadlock

import (
	"slices"

	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/lockactor/slicemap"
)

// An Op is the type of a [Command].
type Op uint8

// The operations.
const (
	// Update applies the Events of Lock. A lock without waiters contributes no edges, so the caller
	// need not report its events. When such a lock gets a waiter, the caller must first report each
	// current holder as a grant.
	Update Op = iota + 1
	// Remove removes Lock, with its holders and waiters.
	Remove
	// FindVictims finds the clients to abort after Requester has joined a queue (D3 to D6). An
	// abort may let a waiter join a lock's existing holders, which can break other cycles too. If
	// that happens, the caller must discard the remaining victims and ask again.
	FindVictims
	// Explain describes the cycles through Requester that caused Victim to be chosen. Victim must
	// be the youngest client on those cycles.
	Explain
)

// A Command updates or queries the graph.
type Command struct {
	Op Op
	// Lock is a small number that identifies a lock until it is removed.
	Lock              int
	Events            []lease.Event
	Requester, Victim *lease.Client
}

// A Reply is the outcome of a [Command].
type Reply struct {
	Victims  []*lease.Client // for FindVictims, in abort order
	Deadlock *lease.Deadlock // for Explain
	Visits   uint64          // the number of edges that all searches so far have examined
}

// A Graph is a wait-for graph. The zero value is empty and ready to use. A Graph is not safe for
// concurrent use.
//
// A queue of n waiters has about n²/2 edges (D1), so edges are implicit. Each waiter points to its
// lock and to the waiter directly ahead of it, and each lock points to its holders.
type Graph struct {
	clients []*clientNode // by lease.Client.Index
	locks   []*lockNode   // by Command.Lock

	// search is the number of the current search. A node's marks are valid only if they carry this
	// number, so the counter must never wrap.
	search   uint64
	stack    []*lockNode
	finished []*lockNode // the locks that the current search reached, in postorder
	visits   uint64
}

type clientNode struct {
	client *lease.Client
	age    lease.Age // client.Age, copied to save the search a cache miss
	holds  int       // the number of locks in the graph that the client holds

	waitsFor      *lockNode // nil unless the client is queued
	mode          lease.Mode
	ahead, behind *clientNode

	clientMarks
}

type lockNode struct {
	name    string
	holders slicemap.Map[*clientNode, blocker]
	last    *clientNode // the tail of the queue

	lockMarks
}

// A blocker is the target of an edge: a holder or, if token is zero, a waiter.
type blocker struct {
	*clientNode
	mode  lease.Mode
	token lease.Token
}

// Handle executes c and stores the outcome in r.
func (g *Graph) Handle(c *Command, r *Reply) {
	switch c.Op {
	case Update:
		l := node(&g.locks, c.Lock)
		for i := range c.Events {
			g.update(l, &c.Events[i])
		}
	case Remove:
		l := g.locks[c.Lock]
		for l.last != nil {
			l.dequeue(l.last)
		}
		for l.holders.Len() > 0 {
			l.removeHolder(l.holders.At(0).clientNode)
		}
	case FindVictims:
		r.Victims = g.victims(g.clients[c.Requester.Index])
	case Explain:
		r.Deadlock = g.explain(g.clients[c.Requester.Index], g.clients[c.Victim.Index])
	}
	r.Visits = g.visits
}

func (g *Graph) update(l *lockNode, e *lease.Event) {
	switch e.Type {
	case lease.EventQueued:
		c := g.addClient(e.Client)
		l.name = e.Lock
		c.waitsFor, c.mode, c.ahead = l, e.Mode, l.last
		if l.last != nil {
			l.last.behind = c
		}
		l.last = c
	case lease.EventWithdrawn:
		l.dequeue(g.clients[e.Client.Index])
	case lease.EventGranted:
		c := g.addClient(e.Client)
		if e.FromQueue {
			l.dequeue(c)
		}
		l.holders.Add(c, blocker{c, e.Mode, e.Token})
		c.holds++
	case lease.EventLeaseEnded:
		l.removeHolder(g.clients[e.Client.Index])
	}
}

// addClient returns the node for client. If an earlier client had the same index, its node is
// reused.
func (g *Graph) addClient(client *lease.Client) *clientNode {
	c := node(&g.clients, client.Index)
	c.client, c.age = client, client.Age
	return c
}

// node returns (*nodes)[i], allocating it if necessary.
func node[T any](nodes *[]*T, i int) *T {
	for i >= len(*nodes) {
		*nodes = append(*nodes, nil)
	}
	if (*nodes)[i] == nil {
		(*nodes)[i] = new(T)
	}
	return (*nodes)[i]
}

func (l *lockNode) removeHolder(c *clientNode) {
	l.holders.Delete(c)
	c.holds--
}

func (l *lockNode) dequeue(c *clientNode) {
	if c.ahead != nil {
		c.ahead.behind = c.behind
	}
	if c.behind != nil {
		c.behind.ahead = c.ahead
	} else {
		l.last = c.ahead
	}
	c.waitsFor, c.ahead, c.behind = nil, nil, nil
}

// HasCycle reports whether the graph contains a cycle. The graph is acyclic between operations
// (D3), so a cycle in a restored graph means that the snapshot is corrupt.
func (g *Graph) HasCycle() bool {
	onPath := make(map[*lockNode]bool) // false once the lock is finished
	var visit func(*lockNode) bool
	visit = func(l *lockNode) bool {
		if cycle, seen := onPath[l]; seen || l == nil {
			return cycle
		}
		onPath[l] = true
		for i := range l.holders.Len() {
			if visit(l.holders.At(i).waitsFor) {
				return true
			}
		}
		onPath[l] = false
		return false
	}
	return slices.ContainsFunc(g.locks, visit)
}

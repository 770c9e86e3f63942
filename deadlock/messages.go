package deadlock

import "github.com/leasekeeper/lkactor/lockactor/lease"

// Update is the command that applies the events of one lock. It stops with an error at the first
// event that contradicts the graph, and the events before that one stay applied.
//
// A lock without waiters contributes no edges, so the sender need not report its events. When such
// a lock gets a waiter, the sender must first report each current holder as a grant.
type Update struct {
	// Lock is a small number, from 0, that identifies the lock until it is removed.
	Lock   int
	Size   *lease.Size // the lock's stored size after the events, or nil (N16)
	Events []lease.Event
}

// Remove is the command that removes a lock, with its holders and waiters. It is invalid if no
// [Update] has added the lock.
type Remove struct {
	Lock int
}

// A Rule determines which cycles are deadlocks.
type Rule uint8

const (
	// AnyCycle is the rule of plain logs. A waiter has edges to the holders of its lock and to the
	// waiters ahead of it, and every cycle is a deadlock (D1).
	AnyCycle Rule = iota
	// Stuck is the rule of a running service. It ignores the edges between waiters, so a client
	// that is only queued ahead of a cycle is not a victim (N8). A cycle through a semaphore is a
	// deadlock only if no holder that can still finish would resolve it (N11). The others stay in
	// the graph.
	Stuck
)

// FindVictims is the command that finds the clients to abort after Requester has joined a queue (D3
// to D6). It is invalid unless Requester is queued. It aborts nothing itself: the sender does, and
// reports the resulting events. The graph must have had no deadlock before the request.
//
// An abort can break other cycles too, if it lets a waiter join a lock's existing holders or, under
// the rule Stuck, increases [Summary.RaisedNeeds]. The sender must then discard the remaining
// victims and ask again.
type FindVictims struct {
	Requester *lease.ClientInfo
	Rule      Rule
}

// FindResizeVictims is like [FindVictims] under the rule Stuck, after an admin has changed a pool's
// [lease.Size] (N16). A lower size lowers each waiter's need, so the waiters may now depend on
// holders that wait for them. The command finds no victims if the lock is not in the graph.
type FindResizeVictims struct {
	Lock int
}

// Explain is the query that describes the cycles through Requester that caused Victim to be chosen.
// The response is a *lease.Deadlock. Explain is invalid unless Victim is on one of those cycles.
// To explain the victim of a resize, name it as the Requester too.
type Explain struct {
	Requester *lease.ClientInfo
	Victim    *lease.ClientInfo
	Rule      Rule // as in the FindVictims that chose Victim
}

// HasDeadlock is the query that searches the whole graph for a deadlock under the rule Stuck. The
// response is a bool. There is none between operations (D6), so one in a restored graph means that
// the snapshot is corrupt.
type HasDeadlock struct{}

// PlaceCausesDeadlock is the query whether Waiter, which has just joined a queue ahead of others,
// has lowered the need of one of them and so left a session in a deadlock (N15). Waiter need not be
// on that cycle, so [FindVictims] would not find it. The response is a bool. The query is invalid
// unless Waiter is queued.
type PlaceCausesDeadlock struct {
	Waiter *lease.ClientInfo
}

// FindCircular is the command that finds the circular holders of the given locks, and of all locks
// that are reachable from them. It ignores a lock that is not in the graph, and changes nothing.
type FindCircular struct {
	Locks []int
}

// Circular has the circular holders of locks, by the name of the lock.
//
// The edges to the holders that are not circular form no cycle, and lead from every waiter to a
// session or minimum hold that is not waiting (N11).
type Circular map[string]map[*lease.ClientInfo]bool

// A Response is the outcome of a command. Victims and Circular are new each time, so a copy of a
// reused Response stays valid.
type Response struct {
	// Victims is the result of FindVictims, in abort order.
	Victims []*lease.ClientInfo
	// Circular is the result of FindCircular.
	Circular Circular
	// Summary describes the graph after the command.
	Summary Summary
}

// A Summary describes the size of a graph and the work that it has done.
type Summary struct {
	Holders int    // the number of holders, which bounds a search under the rule Stuck
	Visits  uint64 // the edges that all searches and explanations so far have examined
	Cycles  uint64 // the searches so far that found a cycle, whether or not it was a deadlock
	// RaisedNeeds counts the withdrawals so far that have raised the need of another waiter (N11).
	RaisedNeeds uint64
}

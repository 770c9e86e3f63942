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
	Events []lease.Event
}

// Remove is the command that removes a lock, with its holders and waiters. It is invalid if no
// [Update] has added the lock.
type Remove struct {
	Lock int
}

// FindVictims is the command that finds the clients to abort after Requester has joined a queue (D3
// to D6). It is invalid unless Requester is queued. It aborts nothing itself: the sender does, and
// reports the resulting events.
//
// An abort may let a waiter join a lock's existing holders, which can break other cycles too. If
// that happens, the sender must discard the remaining victims and ask again.
type FindVictims struct {
	Requester *lease.ClientInfo
	// HoldersOnly ignores the edges from a waiter to the waiters ahead of it, as a live engine does
	// (N8). The search finds the same deadlocks, but it visits no queue, and a client that is only
	// queued ahead of a cycle is not a victim.
	HoldersOnly bool
}

// Explain is the query that describes the cycles through Requester that caused Victim to be chosen.
// The response is a *lease.Deadlock. Explain is invalid unless Victim is on one of those cycles.
type Explain struct {
	Requester *lease.ClientInfo
	Victim    *lease.ClientInfo
	// HoldersOnly must be the same as in the FindVictims that chose Victim.
	HoldersOnly bool
}

// HasCycle is the query that searches the whole graph for a cycle. The response is a bool. The
// graph is acyclic between operations (D3), so a cycle in a restored graph means that the snapshot
// is corrupt.
type HasCycle struct{}

// A Response is the outcome of a command.
type Response struct {
	// Victims is the result of FindVictims, in abort order.
	Victims []*lease.ClientInfo
	// Summary describes the graph after the command.
	Summary Summary
}

// A Summary describes the size of a graph and the work that it has done.
type Summary struct {
	Holders int    // the number of holders, which bounds a search with HoldersOnly
	Visits  uint64 // the edges that all searches and explanations so far have examined
}

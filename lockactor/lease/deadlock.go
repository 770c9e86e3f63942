package lease

// A Wait is an edge of the wait-for graph: Waiter is queued for Lock, and Blocker holds that lock
// or, only in a plain log, is queued ahead (D1, N8).
type Wait struct {
	Waiter  *ClientInfo
	Lock    string
	Blocker *ClientInfo
	Mode    Mode  // of the blocker's lease or request
	Token   Token // of the blocker's lease, or zero if it is queued
	// StuckHolders is set if Lock is a semaphore, for which the waiter does not need every holder
	// to leave. It is the number of holders that are stuck, including Blocker. A session is stuck
	// if it is in a deadlock or blocked by one (N11).
	StuckHolders uint32
}

// A Deadlock explains why one victim was chosen, just before it is aborted (D3, D4).
type Deadlock struct {
	Requester *ClientInfo // the client whose acquire closed the cycles
	Lock      string      // the lock that it asked for
	Victim    *ClientInfo // the youngest client on a cycle (D4)

	// Resize is set instead of Requester and Lock if a change of a pool's size has caused the deadlock
	// (N16). The fields below then describe the cycles through the victim.
	Resize *Event

	// Through is a short cycle that includes the victim. It starts and ends at the requester. In a
	// live engine, it starts at the victim instead, may be truncated, and may avoid the requester.
	Through []Wait
	// Count is the number of clients on cycles through the requester. In a live engine, only stuck
	// sessions count (N11).
	Count int
	// Members lists those clients from oldest to youngest, so the victim is last. If there are more
	// than 100, the oldest are omitted.
	Members []*ClientInfo
	// Unexplained is set after the first 64 victims of an acquire, or the first 4 in a live engine.
	// The fields from Through to Members are then empty.
	Unexplained bool
}

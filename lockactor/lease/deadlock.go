package lease

// A Wait is an edge of the wait-for graph: Waiter is queued for Lock, and Blocker holds that lock
// or, only in a plain log, is queued ahead (D1, N8).
type Wait struct {
	Waiter  *ClientInfo
	Lock    string
	Blocker *ClientInfo
	Mode    Mode  // of the blocker's lease or request
	Token   Token // of the blocker's lease, or zero if it is queued
}

// A Deadlock explains one round of rule D3, just before its victim is aborted.
type Deadlock struct {
	Requester *ClientInfo // the client whose acquire closed the cycles
	Lock      string      // the lock that it asked for
	Victim    *ClientInfo // the youngest client on a cycle (D4)

	// Through is a shortest cycle that includes the victim. It starts and ends at the requester. In
	// a live engine, it starts at the victim instead, and may be truncated.
	Through []Wait
	// Count is the number of clients on cycles through the requester.
	Count int
	// Members lists those clients from oldest to youngest, so the victim is last. If there are more
	// than 100, the oldest are omitted.
	Members []*ClientInfo
	// Unexplained is set after the first 64 victims of an acquire, or the first 4 in a live engine.
	// The fields from Through to Members are then empty.
	Unexplained bool
}

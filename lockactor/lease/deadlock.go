package lease

// A Wait is an edge of the wait-for graph: Waiter is queued for Lock, and Blocker holds that lock
// or is queued ahead (D1).
type Wait struct {
	Waiter  *ClientInfo
	Lock    string
	Blocker *ClientInfo
	Mode    Mode  // of the blocker's lease or request
	Token   Token // of the blocker's lease, or zero if it is queued
}

// A Deadlock explains one round of rule D3, just before its victim is aborted.
//
// A live engine keeps only one cycle, and stores it in both the Cycle and Through fields. That
// cycle starts at the victim and may be truncated.
type Deadlock struct {
	Requester *ClientInfo // the client whose acquire closed the cycles
	Lock      string      // the lock that it asked for
	Victim    Member      // the youngest client on a cycle (D4)

	// Cycle is a shortest cycle. It starts and ends at the requester.
	Cycle []Wait
	// Through is a shortest cycle that includes the victim. It may be the same as Cycle.
	Through []Wait
	// Count is the number of clients on cycles through the requester.
	Count int
	// Members lists those clients from oldest to youngest, so the victim is last. If there are more
	// than 100, the oldest are omitted.
	Members []Member
	// Unexplained is set after the first 64 victims of an acquire, or the first 4 in a live engine.
	// The fields from Cycle to Members are then empty.
	Unexplained bool
}

// A Member is a client on a cycle.
type Member struct {
	Client *ClientInfo
	// Bystander is set if the client is on a cycle only because it is queued ahead of another
	// client, not because of a lease (D6).
	Bystander bool
}

package lease

// A Wait is an edge of the wait-for graph: Waiter is queued for Lock, and Blocker holds that lock
// or is queued ahead (D1).
type Wait struct {
	Waiter  *Client
	Lock    string
	Blocker *Client
	Mode    Mode  // of the blocker's lease or request
	Token   Token // of the blocker's lease, or zero if it is queued
}

// A Deadlock explains one round of rule D3, just before its victim is aborted. A live engine
// truncates Through, starting at the victim, and sets Cycle to the same edges.
type Deadlock struct {
	Requester *Client // the client whose acquire closed the cycles
	Lock      string  // the lock that it asked for
	Victim    Member  // the youngest client on a cycle (D4)

	// Cycle is a shortest cycle. It starts and ends at the requester.
	Cycle []Wait
	// Through is a shortest cycle that includes the victim. It may be the same as Cycle.
	Through []Wait
	// Count is the number of clients on cycles through the requester.
	Count int
	// Members lists the youngest [MaxMembers] of those clients by age, ending with the victim.
	Members []Member
	// Unexplained is set after the first [MaxExplained] victims of an acquire. The fields from
	// Cycle to Members then describe the last victim that was explained.
	Unexplained bool
}

const (
	// MaxExplained is the number of victims per acquire that get an explanation of their own. Each
	// one costs a search of the graph.
	MaxExplained = 64
	// MaxMembers is the maximum length of [Deadlock.Members].
	MaxMembers = 100
)

// A Member is a client on a cycle.
type Member struct {
	*Client
	// Bystander is set if the client is on a cycle only because it is queued ahead of another
	// client, not because of a lease (D6).
	Bystander bool
}

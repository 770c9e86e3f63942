// Package admission decides which calls go into each of the sequencer's proposals. If this package
// refuses a call, it also answers it.
//
// A [LoadMeter] refuses new sessions while the process is overloaded, before their calls reach the
// sequencer's mailbox. After the mailbox, a call waits in a [Queue], which:
//
//   - gives each user a fair share of every proposal (queue.go), by estimated cost (cost.go);
//   - holds back calls that are not urgent, so that they share a proposal (hold.go);
//   - rejects the commands that would exceed the user's quota (quota.go);
//   - limits each user's queries and watches (reads.go).
//
// None of this is replicated, and none of it affects the result of a logged command.
package admission

import (
	"github.com/leasekeeper/lkactor/sequencer/access"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// A Call is a request to the sequencer. It must not be modified or sent again after it is sent.
type Call struct {
	// User is the sender; nil means [access.Local]. The sequencer applies the user's quota and
	// redacts the response, but the caller must have authorized the request.
	User    *access.User
	Request *pb.Request
	// Reply receives the response, at most once. It must not block. On a follower, the callbacks of
	// different calls may run concurrently. If the sequencer stops, Reply may never be called.
	Reply func(*pb.Response)
	// Parked, if not nil, is called before Reply if the call becomes a long poll. Like Reply, it
	// must not block.
	Parked func()
	// Abandoned, if not nil, is closed when the sender no longer wants the response. A parked
	// ListEvents call then stops counting against the quota.
	Abandoned <-chan struct{}

	// These fields belong to the Queue.
	account *account
	lane    *lane // nil unless the call is in flight
	size    int   // of the request, in bytes
	arrival uint64
	pending bool // the call counts in Queue.pendingClaims
}

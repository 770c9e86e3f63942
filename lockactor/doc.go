// Package lockactor is the part of the engine that implements one lock: its holders, queue, token
// counter, minimum hold, pool size and stored values. The package is plumbing, with no
// compatibility promise. Rule numbers such as Q3 refer to docs/reference/rules.md.
//
// [Lock] is a deterministic state machine. It knows nothing about other locks or about session
// deadlines, and it reads no clock: each command carries the current instant. [Actor] owns a Lock
// and runs it as a Proto.Actor actor.
//
// # Messages
//
// Requests are sent as non-nil pointers, and the first one must be [Load]. A command, such as
// [Acquire], gets a [*Response] with the changes and a summary of the new state. A query, such as
// [Describe], changes nothing and gets a copy of what it asks for. A request that is malformed or
// invalid in the current state changes nothing. Its response is an error, so a future has that
// error as its result.
//
// The lock neither modifies nor retains a request, except that it takes over the store of a Load. A
// response never points into the lock. The only values that they share are clients
// ([lease.ClientInfo]), which are immutable and are compared by pointer.
package lockactor

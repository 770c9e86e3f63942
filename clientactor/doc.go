// Package clientactor is the part of the engine that keeps the state of one client: what it holds
// and awaits, its deadline, and its last acquire. The package is plumbing, with no compatibility
// promise.
//
// A client is either a session of a running service or a plain client: a name in a plain log. Only
// a session has a deadline and remembers its last acquire.
//
// [ClientState] is a deterministic state machine. It decides whether an acquire is new, a retry or
// stale before the lock sees it, and it learns about its leases from the locks' events. [Actor]
// owns a ClientState and runs it as a Proto.Actor actor.
//
// # Messages
//
// Requests are sent as non-nil pointers. A new actor is a plain client, and [Load] makes it a
// session. A command, such as [Acquire], gets a [*Response] with a verdict and a summary of the new
// state. A query, such as [ListLeases], changes nothing and gets a copy of what it asks for. A
// request that is malformed or invalid in the current state changes nothing. Its response is an
// error, so a future has that error as its result.
//
// The client neither modifies nor retains a request, and a response never points into the client.
// The only values that they share are a [lease.ClientInfo] and the slices of a [LastAcquire],
// which are immutable.
package clientactor

// Package deadlock is the part of the engine that maintains the wait-for graph and chooses the
// youngest client of each deadlock as its victim. The package is plumbing, with no compatibility
// promise. Rule numbers such as D3 refer to docs/reference/rules.md.
//
// [Graph] is a deterministic state machine that is built incrementally from the locks' events.
// [Actor] owns a Graph and runs it as a Proto.Actor actor.
//
// # Semaphores
//
// A waiter of a semaphore does not need every holder to leave, so a cycle through one is not always
// a deadlock. The package uses three terms to tell the cases apart (N11):
//
//   - A waiter's need is the number of holders that keep it waiting. It is the lowest limit among
//     its own request and those ahead of it, or 1 if one of them or a holder is exclusive.
//   - The stuck waiters are the largest group in which each one's lock has at least as many holders
//     in the group as that waiter's need. Only a cycle of stuck waiters is a deadlock.
//   - A holder is circular if it waits, through other sessions, for its own semaphore's queue,
//     although that queue can move without it.
//
// # Messages
//
// Requests are sent as non-nil pointers. A command, such as [Update], gets a [*Response] with a
// summary of the graph. A query, such as [Explain], gets a new value. A request that is malformed
// or invalid in the current state gets an error as its response, so a future has that error as its
// result.
//
// The graph neither modifies nor retains a request, and a response never points into the graph. The
// only values that they share are clients ([lease.ClientInfo]), which are immutable. Each client in
// the graph needs its own Index and its own Age.
package deadlock

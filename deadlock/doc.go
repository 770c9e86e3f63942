// Package deadlock maintains the wait-for graph, and chooses the youngest client of each deadlock
// as its victim. The package is plumbing, with no compatibility promise. Rule numbers such as D3
// refer to docs/reference/rules.md.
//
// [Graph] is a deterministic state machine that is built incrementally from the locks' events.
// [Actor] owns a Graph and runs it as a Proto.Actor actor.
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

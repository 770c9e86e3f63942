// Package deadlock maintains the wait-for graph and chooses deadlock victims (rules D1 to D6).
//
// [Graph] is a deterministic state machine that is built incrementally from the locks' events. It
// shares no mutable state with the locks. [Actor] runs a Graph as a Proto.Actor actor.
package deadlock

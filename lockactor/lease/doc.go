// Package lease defines the values that the state machines exchange: a [ClientInfo], its [Entry] on
// a lock, the [Event] that reports a change, and the [Operation] and [Result] of a plain log.
//
// Most programs need only [Token]. The other types are for code that replays logs or observes a
// state machine.
//
// The package imports nothing else from this module. Rule numbers such as T3 refer to
// docs/reference/rules.md.
package lease

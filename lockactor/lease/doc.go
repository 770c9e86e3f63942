// Package lease defines the values that the state machines exchange: a [Client], its [Lease], the
// [Event] that reports a change, and the [Operation] and [Result] of a plain log.
//
// It imports no other package of this module. Rule numbers such as T3 refer to docs/RULES.md.
package lease

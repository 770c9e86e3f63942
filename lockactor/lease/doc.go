// Package lease is the part of the engine that defines the values that its state machines exchange:
// a [ClientInfo], its [Entry] on a lock, and the [Event] that reports a change. The package is
// plumbing, with no compatibility promise.
//
// Programs know [Token] as client.Token or fence.Token, and need none of the other types.
//
// The package imports nothing else from this module. Rule numbers such as T3 refer to
// docs/reference/rules.md.
package lease

// Package clientactor implements one client of a plain log, or one session: what it holds and
// awaits, its deadline, and its last acquire (rules C1, N2, N5 and N6).
//
// [Client] is a deterministic state machine. It decides whether an acquire is new, a retry or
// stale before the lock sees it, and it learns about its leases from the locks' events. [Actor]
// runs a Client as a Proto.Actor actor.
package clientactor

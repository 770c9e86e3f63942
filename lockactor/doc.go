// Package lockactor implements one lock: its holders, queue, token counter, minimum hold and
// stored values (rules L, Q, F, N7 and N9 to N12).
//
// [Lock] is a deterministic state machine. It handles one [Command] at a time and reports the
// changes as events. It knows nothing about other locks or about session deadlines. [Actor] runs
// a Lock as a Proto.Actor actor.
package lockactor

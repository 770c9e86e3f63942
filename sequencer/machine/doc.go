// Package machine is the part of the engine that implements the rules of the lock service as a
// deterministic state machine. It reads no clock, does no I/O and starts no goroutines, so the same
// log produces the same results everywhere. The package is plumbing, with no compatibility promise.
//
// A [Machine] runs either a [plain] log ([NewPlain], [Machine.Do]) or the commands of a live
// engine, a running service ([NewLive], [Machine.Apply]). It keeps the clock, the names and the
// deadlines. The rest of the state belongs to its actors:
//
//	           ┌─▶ lock actors      one for each lock in use       package lockactor
//	Machine ───┼─▶ client actors    one for each client in use     package clientactor
//	           └─▶ deadlock actor   the wait-for graph             package deadlock
//
// The machine sends one request at a time and waits for the response, which makes the order of all
// changes global. It keeps the summary from each actor's latest response, and asks for everything
// else. A lock that is idle has no actor: it is plain data in the machine.
//
// A lock's actor knows nothing of other locks, so the machine grants sets; see [lease.Claim] and
// sets.go.
//
// The machine answers no queries about a live engine. Package query does that through a [Reader].
//
// A [Host] decides where the actors run. A new machine calls their handlers directly, and package
// sequencer moves them to Proto.Actor actors.
package machine

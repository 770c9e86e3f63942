// Package sequencer is the part of the engine that puts all operations in one global order: the
// sequencer actor. The package is plumbing, with no compatibility promise.
//
// The actor ([Spawn]) orders the requests, stamps them with the time, logs them through a
// [Journal], and forwards them to the state machine:
//
//	call ─▶ accept ─▶ queue ─▶ stamp ─▶ log ─▶ apply ─▶ respond
//	  │                                          │         ▲
//	  └─▶ relay ─▶ the leader                    └─▶ polls ┘
//
// The actor logs commands in batches, called proposals. Each proposal becomes one log entry.
//
// Three helper packages hold the waiting calls. None of them depends on the actor:
//
//   - Package internal/admission has the queue. It decides which calls go into the next proposal,
//     and enforces the quotas.
//   - Package internal/polls parks the calls that wait for a grant or an event.
//   - Package internal/relay passes the requests to a follower's PID on to the leader, in order.
//
// The state is in two deterministic parts:
//
//   - Package machine has the rules. It forwards each operation to the lock actors, the client
//     actors and the deadlock actor, which are the sequencer's children.
//   - Package feed has what watchers and the console derive from the machine's events.
//
// Programs use package actors instead.
package sequencer

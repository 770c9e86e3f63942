// Package sequencer implements the sequencer actor, which puts all operations in one global order.
// The package is plumbing, with no compatibility promise.
//
// The actor ([Spawn]) queues each request in a lane, stamps it, logs it through a [Journal],
// applies it and responds. It also tracks leadership and parks long polls. It owns two
// deterministic parts:
//
//   - Package machine has the rules. It forwards each operation to the lock actors, the client
//     actors and the deadlock actor, which are the sequencer's children.
//   - Package feed has what watchers and the console derive from the machine's events.
//
// Programs use package actors instead.
package sequencer

// Package actors runs the lock service inside a Proto.Actor system.
//
// [Start] spawns a sequencer actor, which timestamps requests, puts them in one order and forwards
// them to its children: an actor with its own goroutine for each lock in use, an actor for each
// session, and an actor that owns the wait-for graph. The sequencer waits for each child, so the
// actors provide ownership and observability, not parallelism.
//
// Jobs use the engine through [Engine.Client], or through package job if they are actors. Package
// durable adds persistence and replication, and package server adds the network API. [Run] runs a
// plain operation log on the same actors, and [Replay] streams one.
package actors

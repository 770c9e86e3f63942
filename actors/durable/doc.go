// Package durable stores an engine's commands on disk, on one machine or in a Raft cluster, so that
// its state survives a crash. Pass the [Journal] that [Open] returns as actors.Config.Journal. See
// docs/reference/durability.md for the guarantees, and docs/guides/backup.md for recovery.
//
// A single server is a Raft cluster of one, so there is only one path through the package. The
// Journal only connects its internal packages, each of which owns its own state:
//
//	           ┌─ Append ──▶ node ──▶ apply ──▶ sequencer, history
//	           │              │ └───▶ store     (the directory)
//	sequencer ─┤              ▼
//	           └─ Forward ─▶ forward, peer ───▶ other members
//
// Package join decides when node may start, and package admin serves operators.
package durable

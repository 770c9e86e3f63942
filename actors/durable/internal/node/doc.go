// Package node runs one member's Raft state machine, from go.etcd.io/raft.
//
// One goroutine, the loop, owns Raft, the store and the table of members. Everything else is an
// event that is sent to it. For each batch of events, it takes Raft's Ready through these steps:
//
//	             ┌─▶ send (an established leader) ─┐
//	events ─▶ Ready                                ├─▶ write and sync ─▶ send ─▶ apply ─▶ Advance
//	             └─────────────────────────────────┘
//
// loop.go handles the events, ready.go has these steps, and leadership.go begins and ends a term.
//
// All steps are synchronous. Raft also offers asynchronous writes, but they would let a leader with
// a stalled disk or a hung state machine go on sending heartbeats, and something else would have to
// replace it. Here its heartbeats stop, and an ordinary election follows.
//
// So nothing whose cost grows with the state may run in the loop. The exception is the installation
// of a snapshot, on a follower that cannot serve without it.
package node

// Package sequencer puts all operations in one global order and routes them to the locks, the
// clients and the wait-for graph.
//
// It has two layers. [Machine] is the deterministic state machine: it reads no clock and does no
// I/O, so the same log produces the same results everywhere. It runs either plain operations
// ([Machine.Do]) or the commands of a live engine ([Machine.Apply]).
//
// The files named actor*.go implement the sequencer actor around it ([Spawn]). The actor stamps
// each request, logs it through a [Journal], applies it and responds. It gives each lock, each
// client and the graph a child actor, and waits for a child's reply before it continues.
//
// Most programs use package actors instead.
package sequencer

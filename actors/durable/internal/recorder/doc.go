// Package recorder maintains a directory of history files (E3) without ever delaying the engine.
//
//	Append ──▶ bounded buffer ──▶ writer ──▶ history-N.ndjson ──▶ archiver ──▶ history-N.ndjson.gz
//
// Commands are numbered from 1 in the order in which they are applied, and each file is named after
// its first command. A new file begins when the newest is full, old or deleted, and after a gap:
// the history was switched off, the member caught up from a snapshot, or commands were dropped
// because the disk failed or stalled.
//
// The history needs to be synced only before a Raft snapshot, because until then the Raft log has
// the same commands. After a crash, Open repairs the newest file, the journal replays its log, and
// Append ignores the commands that are already recorded.
package recorder

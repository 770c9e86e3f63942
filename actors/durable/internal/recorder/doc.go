// Package recorder writes the engine's events to a directory of history files, from which operators
// can later tell what happened to a lock (E3). It never delays the engine.
//
//	Append ──▶ bounded buffer ──▶ writer ──▶ NAME.ndjson ──▶ archiver ──▶ NAME.ndjson.zst
//
// Commands are numbered from 1 in the order in which they are applied. A file has the events of
// consecutive commands, most of which have none. Its start repeats the leases and requests that
// existed when it began, so that it can be read without the earlier files. A new file begins when
// the newest is full or deleted, and after a gap: the history was switched off, the member caught
// up from a snapshot, or commands were dropped because the disk failed or stalled.
//
// The history needs to be synced only before a Raft snapshot, because until then the Raft log has
// the same commands. After a crash, Open repairs the newest file, the journal replays its log, and
// Append ignores the commands that are already recorded.
package recorder

// Package store owns a member's data directory:
//
//	member.json  the identity, which is written last when a directory is created
//	snapshots/   the last two snapshots
//	wal/         the log, the term and the vote, in etcd's write-ahead log
//	mark         what the log is known to hold; see mark.go
//	rollback     why the member must not start, if it has noticed a rollback
//	lock         locked while the directory is open
//	process      the ID of the process that opened it last
//
// The first four have checksums. Entries, backups and the state in snapshots use the messages of
// journal.proto. The subdirectory history belongs to package recorder.
//
// A rollback means that the directory of this member or another was replaced by an old copy.
//
// A directory is always read and verified before anything is written to it, because opening the log
// for writing erases whatever follows a corrupt record.
//
// Every cluster begins with a snapshot at index 1, which lists its first members, the founders. A
// member that is added later receives a snapshot from the leader. So a log with entries always
// continues a snapshot.
package store

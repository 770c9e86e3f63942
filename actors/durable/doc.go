// Package durable stores an engine's commands on disk, on one machine or in a Raft cluster, so that
// its state survives a crash. Pass the [Journal] that [Open] returns as actors.Config.Journal. See
// docs/guides/backup.md for backups and recovery.
//
// A single server is a cluster of one. It can grow by [Journal.AddMember] once it has been
// restarted with [Config.Cluster]. [Verify], [BackupDir] and [Restore] work on the directory of a
// member that is not running.
//
// # Durability
//
// A crash or power cut never loses an acknowledged request, because a majority of the members sync
// each change to disk before the response is sent. Sessions, leases, queue positions, tokens and
// stored values all survive a restart. Without a majority, the service is unavailable but loses no
// state. A leader that is cut off stops answering, even reads, so it never returns stale state. A
// leader is also replaced if its disk stalls, its engine hangs, or it accepts no connections from
// members. On a single server, requests wait until it recovers.
//
// A lock's tokens never repeat or decrease, unless a directory is replaced by an old copy, an entry
// is skipped, or the service starts afresh with a wrong clock or too low a token floor.
//
// Leases are measured on monotonic clocks, so a jump of the wall clock has no effect. An outage
// never shortens a lease. It can extend a lease by the length of the outage plus 10 s, because the
// clock resumes from the last log entry.
//
// # Storage failures
//
// A member stops if it cannot write or sync its log or a snapshot, and within about a second if its
// directory is moved or deleted. An embedding process stays alive, and gets the cause from
// Engine.Err. Removing a symbolic link in the path counts as a move, even for a moment, so use a
// path that a deployment does not change.
//
// A flipped bit, a zeroed sector, and a truncated or missing file are either survived without loss,
// or refused with [ErrCorrupt]. If only the newest snapshot is corrupt, the member recovers from
// the previous snapshot and the log, unless the newest came from the leader. A write that a crash
// has interrupted is dropped, because it was never acknowledged. The disk must write a sector
// atomically. A directory or backup in an unknown format is refused, and left unchanged.
//
// There is one exception. If the entries or the vote from the last second before a power cut are
// corrupt, that can look like an interrupted write, and the member then starts without them. The
// file that tells the two apart is synced only once a second, because syncing it with every entry
// would double the latency.
//
// # Names of protobuf files
//
// A program can register each path of a .proto file only once, and the etcd libraries that this
// package imports use paths without a directory: auth.proto, etcdserver.proto, kv.proto,
// membership.proto, raft.proto, raft_internal.proto, record.proto, rpc.proto and version.proto. A
// program that has such a file too panics before main:
//
//	panic: proto: file "rpc.proto" is already registered
//
// Generate your code from a path with a directory, such as myjobs/v1/rpc.proto.
package durable

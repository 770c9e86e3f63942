// Package durable stores an engine's commands on disk, on one machine or in a Raft cluster, so that
// its state survives a crash. Pass the [Journal] that [Open] returns as actors.Config.Journal. See
// docs/guides/backup.md for the guarantees and for recovery.
//
// A single server is a cluster of one. It can grow by [Journal.AddMember] once it has been
// restarted with [Config.Cluster]. [Verify], [BackupDir] and [Restore] work on the directory of a
// member that is not running.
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

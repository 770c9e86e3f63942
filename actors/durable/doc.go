// Package durable stores an engine's commands on disk, on one machine or in a Raft cluster, so that
// its state survives a crash. Pass the [Journal] that [Open] returns as actors.Config.Journal. See
// docs/reference/durability.md for the guarantees, and docs/guides/backup.md for recovery.
//
// A single server is a cluster of one. It can grow by [Journal.AddMember] once it has been
// restarted with [Config.Cluster]. [Verify], [BackupDir] and [Restore] work on the directory of a
// member that is not running.
package durable

package node

// etcd's libraries leave the following to us. Check this list before you upgrade go.etcd.io/raft/v3
// or go.etcd.io/etcd/server/v3. Paths are relative to actors/durable/internal.
//
//   - The log mistakes some corruption for an interrupted write. So we keep a separate record, the
//     mark, of what the log must contain (store/mark.go).
//   - Reading the log can return overwritten entries, and trusts record types. So we decode the
//     records ourselves (store/scan.go).
//   - Each log file should begin with the member's Raft term and vote, but a reopened log omits them
//     from its next file. So we save them again at startup (store/log.go).
//   - The commit index is not synced. So we sync it when the membership changes, and at startup we
//     raise it to the index that the snapshot and the entries prove to be committed
//     (store/contents.go).
//   - Raft assumes that no member forgets anything. So each new data directory gets a new ID, and we
//     detect a directory that was rolled back (join, node/receive.go).
//   - Raft can silently drop a membership change. So we retry each step until the table of members
//     shows it (maintenance/leadership.go).
//   - If B is removed from a cluster of A and B, A may not learn that the removal has committed. A
//     then still needs B's vote to become the leader, and B refuses if its log is longer than A's.
//     So we make sure that the removed voter never has the longer log (node/change.go).
//   - Two members can grant each other a pre-vote, and then split the vote. So the member with the
//     lower ID gives way (node/tiebreaker.go).
//   - A member ignores a snapshot that does not list it as a member. So we take a new snapshot
//     before we send one (node/snapshots.go).
//
// The leader needs no separate health check. Its loop waits for the disk and the sequencer, so if
// either stalls, the heartbeats stop. Forwarded calls share Raft's connection, so a follower that
// cannot forward calls does not count toward the quorum.

package node

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"sync"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/leasekeeper/lkactor/actors/durable/internal/member"
	"github.com/leasekeeper/lkactor/actors/durable/internal/store"
)

// This file decides when to take a snapshot, which lets the log be compacted, and sends snapshots
// to the followers that are too far behind. Both run in the background, so that Raft keeps going.

const (
	// The log grows by half the size of a snapshot before the next one, within these limits, so
	// that snapshots do not dominate the disk traffic. The log holds two such intervals, on disk
	// and in memory.
	minSnapshotBytes = 8 << 20
	maxSnapshotBytes = 64 << 20
	// entryOverheadBytes approximates what an entry occupies in addition to its data.
	entryOverheadBytes = 128
)

// A snapshotter writes and sends snapshots in the background. Only the loop uses its fields.
type snapshotter struct {
	*Node
	workers sync.WaitGroup

	logBytes int // applied since the last snapshot began
	writing  bool
}

// isDue reports whether a snapshot must begin.
func (s *snapshotter) isDue() bool {
	newest := s.config.Store.Newest()
	interval := 0
	if s.config.SnapshotBytes != nil {
		interval = s.config.SnapshotBytes()
	}
	if interval == 0 {
		interval = int(min(max(newest.Size()/2, minSnapshotBytes), maxSnapshotBytes))
	}
	isNeeded := s.logBytes >= interval || !listsAll(newest, s.Members())
	return isNeeded && !s.writing
}

// take begins a snapshot after the last applied entry. The loop compacts the log when it is
// written.
func (s *snapshotter) take(applied store.Position) error {
	state, err := s.config.Machine.Snapshot()
	if err != nil {
		return err
	}
	members := s.Members()
	s.writing = true
	s.logBytes = 0
	s.workers.Go(func() {
		write := func(w io.Writer) error { return state.Write(s.ctx, w) }
		written, err := s.config.Store.WriteSnapshot(applied, members, write)
		state.Close()
		_ = s.post(s.ctx, func(l *loop) error { // it fails only if the node has stopped
			if err != nil {
				return fmt.Errorf("writing a snapshot: %w", err)
			}
			s.writing = false
			l.begin("compacting the log")
			return s.config.Store.Compact(written)
		})
	})
	return nil
}

// send sends the file of a MsgSnap, and reports the outcome to Raft.
func (s *snapshotter) send(network Network, to member.Member, m *raftpb.Message) {
	index := m.GetSnapshot().GetMetadata().GetIndex()
	ctx := s.View().Context
	s.workers.Go(func() {
		file, err := s.config.Store.OpenSnapshot(index)
		isLost := errors.Is(err, store.ErrCorrupt) || errors.Is(err, fs.ErrNotExist)
		if err == nil {
			err = network.SendSnapshot(ctx, to, m.GetTerm(), file)
			_ = file.Close()
		}
		status := raft.SnapshotFinish
		if err != nil {
			status = raft.SnapshotFailure
			s.pauseAfterFailure(ctx, to, err)
		}
		_ = s.post(s.ctx, func(l *loop) error { // it fails only if the node has stopped
			// Raft would ask for the same file forever. A restart falls back to the previous one.
			if isLost && index == s.config.Store.Newest().Index {
				return fmt.Errorf("reading the newest snapshot: %w", err)
			}
			if l.raft.BasicStatus().GetTerm() == m.GetTerm() {
				l.raft.ReportSnapshot(m.GetTo(), status)
			}
			return nil
		})
	})
}

// pauseAfterFailure keeps Raft from trying again with every heartbeat.
func (s *snapshotter) pauseAfterFailure(ctx context.Context, to member.Member, err error) {
	if ctx.Err() == nil {
		s.config.Logger.Warn("sending a snapshot has failed", "member", to.Name, "error", err)
	}
	select {
	case <-time.After(s.config.Timeout):
	case <-ctx.Done():
	}
}

// reportInstalled logs and counts the leader's snapshot, which has just replaced the state.
func (l *loop) reportInstalled() {
	newest := l.config.Store.Newest()
	l.installed.Add(1)
	l.config.Logger.Info("received a snapshot from the leader",
		"leader", l.leader.Name, "index", newest.Index, "bytes", newest.Size())
}

// listsAll reports whether a snapshot can be sent to every member. Raft ignores a snapshot that
// does not list its receiver.
func listsAll(s store.Snapshot, members *member.Table) bool {
	return !slices.ContainsFunc(members.Members, func(m member.Member) bool {
		_, listed := s.Members.Find(m.ID)
		return !listed
	})
}

// A storage withholds the newest snapshot from Raft if it does not list every member. isDue then
// starts one that does.
type storage struct {
	*store.Store
	members func() *member.Table
}

// Snapshot implements raft.Storage.
func (s storage) Snapshot() (*raftpb.Snapshot, error) {
	if !listsAll(s.Newest(), s.members()) {
		return nil, raft.ErrSnapshotTemporarilyUnavailable
	}
	return s.Store.Snapshot()
}

package durable

import (
	"context"
	"sync"
	"time"

	"go.etcd.io/raft/v3"

	"github.com/leasekeeper/lkactor/actors/durable/internal/node"
)

// every returns a Config.snapshotBytes that never changes.
func every(bytes int) func() int { return func() int { return bytes } }

// A snapshotTrigger makes a member take a snapshot on request, by shortening its interval.
type snapshotTrigger struct {
	journal *Journal
	usual   func() int // may be nil

	mu        sync.Mutex
	requested bool   // the loop has not seen the last request yet
	wanted    uint64 // an index that a snapshot must reach
	reached   bool
}

// newSnapshotTrigger installs a trigger in a journal that has not started.
func newSnapshotTrigger(j *Journal) *snapshotTrigger {
	s := &snapshotTrigger{journal: j, usual: j.config.snapshotBytes}
	j.config.snapshotBytes = s.interval
	return s
}

// interval runs in the node's loop, where it may use the store, and where Progress does not lag.
func (s *snapshotTrigger) interval() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.requested {
		s.requested = false
		s.wanted = s.journal.running.Load().node.Progress().Applied
	}
	s.reached = s.journal.store.Newest().Index >= s.wanted
	switch {
	case !s.reached:
		return 1
	case s.usual != nil:
		return s.usual()
	}
	return 0
}

func (s *snapshotTrigger) request() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.requested = true
}

func (s *snapshotTrigger) isDone() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return !s.requested && s.reached
}

// snapshot waits until the member has a snapshot of its current state.
func (m *testMember) snapshot(ctx context.Context) error {
	m.snapshots.request()
	m.parts.node.ReportUnreachable(ctx, raft.None) // this only wakes the loop
	for {
		time.Sleep(5 * time.Millisecond)
		switch {
		case m.parts.node.Stopped():
			return node.ErrStopped
		case m.snapshots.isDone():
			return nil
		case ctx.Err() != nil:
			return ctx.Err()
		}
	}
}

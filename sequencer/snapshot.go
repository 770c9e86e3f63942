package sequencer

import (
	"io"
	"maps"
	"slices"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// snapshotStep is the approximate number of sessions, locks, leases and values copied per step.
const snapshotStep = 512

// A Snapshot is the state of a live machine at one moment (P1). It is copied in steps, between
// which the machine keeps running: a record that is about to change is copied first. Several
// snapshots may be open at once, but each must be used by one goroutine at a time.
type Snapshot struct {
	m *Machine
	// run calls a function with exclusive access to m.
	run func(func()) error

	// The records that remain to be copied, at their table indexes. A record is set to nil once it
	// has been copied.
	sessions []*clientRecord
	locks    []*lockRecord

	copied []*pb.SnapshotRecord // not yet returned by Next
	size   int                  // sessions, locks, leases and values in copied
}

// Snapshot starts a snapshot of a live machine. The caller must close it, and must not use it
// concurrently with the machine.
func (m *Machine) Snapshot() *Snapshot {
	m.makeLive()
	engine := &pb.EngineState{
		ClusterVersion: m.live.version,
		Time:           int64(m.now),
		Applied:        m.live.applied,
		Revision:       m.live.events.revision,
		LastAge:        int64(m.lastAge),
		TokenFloor:     int64(m.floor),
		SessionCount:   uint64(m.clients.len()),
		LockCount:      uint64(m.locks.len()),
	}
	if m.live.epoch != nil {
		engine.Epoch = timestamppb.New(*m.live.epoch)
	}
	s := &Snapshot{
		m:        m,
		run:      func(f func()) error { f(); return nil },
		sessions: slices.Clone(m.clients.records),
		locks:    slices.Clone(m.locks.records),
		copied:   []*pb.SnapshotRecord{{Kind: &pb.SnapshotRecord_Engine{Engine: engine}}},
	}
	m.live.snapshots = append(m.live.snapshots, s)
	return s
}

// Next returns the next records, or io.EOF after the last. The first record is the EngineState.
// Any other error means that the engine has stopped.
func (s *Snapshot) Next() ([]*pb.SnapshotRecord, error) {
	var records []*pb.SnapshotRecord
	err := s.run(func() {
		for n := len(s.sessions); n > 0 && s.size < snapshotStep; n-- {
			s.copySession(n - 1)
			s.sessions = s.sessions[:n-1]
		}
		for n := len(s.locks); n > 0 && s.size < snapshotStep; n-- {
			s.copyLock(n - 1)
			s.locks = s.locks[:n-1]
		}
		records, s.copied, s.size = s.copied, nil, 0
	})
	if err == nil && len(records) == 0 {
		err = io.EOF
	}
	return records, err
}

// Close ends the snapshot. It may be called more than once, but Next must not be called afterwards.
func (s *Snapshot) Close() {
	_ = s.run(func() { // a stopped engine has nothing left to release
		live := s.m.live
		live.snapshots = slices.DeleteFunc(live.snapshots, func(other *Snapshot) bool { return other == s })
	})
}

// preserveSession must be called before a session changes.
func (m *Machine) preserveSession(c *clientRecord) {
	for _, s := range m.live.snapshots {
		s.copySession(c.id.Index)
	}
}

// preserveLock must be called before a lock changes.
func (m *Machine) preserveLock(l *lockRecord) {
	for _, s := range m.live.snapshots {
		s.copyLock(l.index)
	}
}

// take removes and returns records[i]. It returns nil if there is no such record.
func take[T any](records []*T, i int) (record *T) {
	if i < len(records) {
		record, records[i] = records[i], nil
	}
	return record
}

func (s *Snapshot) copySession(index int) {
	c := take(s.sessions, index)
	if c == nil {
		return
	}
	session := c.Session()
	last := &session.Last
	s.copied = append(s.copied, &pb.SnapshotRecord{Kind: &pb.SnapshotRecord_Session{Session: &pb.SessionState{
		Info:        clientToProto(c.id),
		Ttl:         int64(session.TTL),
		Deadline:    int64(session.Deadline),
		LastSeq:     last.Seq,
		LastStatus:  pb.AcquireStatus(last.Status),
		LastLock:    last.Lock,
		LastOptions: optionsToProto(last.Options),
		LastToken:   int64(last.Token),
		LastCycle:   cycleToProto(last.Cycle),
	}}})
	s.size++
}

func (s *Snapshot) copyLock(index int) {
	l := take(s.locks, index)
	if l == nil {
		return
	}
	accepted, values := l.Store()
	state := &pb.LockState{
		Name:          l.Name(),
		LastToken:     int64(l.LastToken()),
		AcceptedToken: int64(accepted),
		Values:        maps.Clone(values),
		LastUsed:      int64(l.lastUsed),
		StoredBy:      l.storedBy,
	}
	for _, x := range slices.AppendSeq(slices.Collect(l.Holders()), l.Waiters()) {
		state.Claims = append(state.Claims, &pb.LockState_Claim{
			SessionId: x.Client.ID,
			Options:   optionsToProto(x.Options),
			Token:     int64(x.Token),
			Since:     int64(x.Since),
			Deadline:  int64(x.Deadline),
			Revoked:   x.Revoked,
			Slot:      x.Slot,
		})
	}
	if h := l.MinHold(); h != nil {
		state.MinHold = &pb.LockState_MinHold{
			Session: clientToProto(h.Client), Token: int64(h.Token), Deadline: int64(h.Deadline),
		}
	}
	s.copied = append(s.copied, &pb.SnapshotRecord{Kind: &pb.SnapshotRecord_Lock{Lock: state}})
	s.size += 1 + len(state.Claims) + len(values)
}

func optionsToProto(o lease.Options) *pb.AcquireOptions {
	return &pb.AcquireOptions{
		Mode: modeToProto(o.Mode), NoWait: o.NoWait, MaxQueue: o.MaxQueue, Limit: o.Limit,
		Ttl: int64(o.TTL), MinHold: int64(o.MinHold),
	}
}

package sequencer

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"

	"github.com/leasekeeper/lkactor/clientactor"
	"github.com/leasekeeper/lkactor/lockactor"
	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/pb"
	"github.com/leasekeeper/lkactor/sequencer/request"
)

// Restore returns a live machine with the state of a snapshot. It calls next once per record and
// does not read past the last one. It returns an error if the snapshot is truncated, inconsistent
// or from a newer cluster version.
func Restore(next func() (*pb.SnapshotRecord, error)) (*Machine, error) {
	m := NewMachine()
	m.makeLive()
	if err := m.restore(next); err != nil {
		if err == io.EOF {
			err = io.ErrUnexpectedEOF
		}
		return nil, fmt.Errorf("reading snapshot: %w", err)
	}
	return m, nil
}

func (m *Machine) restore(next func() (*pb.SnapshotRecord, error)) error {
	first, err := next()
	if err != nil {
		return err
	}
	engine := first.GetEngine()
	if err := m.restoreEngine(engine); err != nil {
		return err
	}
	var locks []*pb.LockState // restored last, because they refer to sessions
	for uint64(m.clients.len()) < engine.SessionCount || uint64(len(locks)) < engine.LockCount {
		record, err := next()
		if err != nil {
			return err
		}
		switch s, l := record.GetSession(), record.GetLock(); {
		case s != nil && uint64(m.clients.len()) < engine.SessionCount:
			if err := m.restoreSession(s); err != nil {
				return fmt.Errorf("session %q: %w", s.Info.GetId(), err)
			}
		case l != nil && uint64(len(locks)) < engine.LockCount:
			locks = append(locks, l)
		default:
			return errors.New("the records do not match the session and lock counts")
		}
	}
	slices.SortFunc(locks, func(a, b *pb.LockState) int { return cmp.Compare(a.LastUsed, b.LastUsed) })
	for _, l := range locks {
		if err := m.restoreLock(l); err != nil {
			return fmt.Errorf("lock %q: %w", l.Name, err)
		}
	}
	return m.checkRestored()
}

func (m *Machine) restoreEngine(s *pb.EngineState) error {
	if s.GetClusterVersion() == 0 {
		return errors.New("the first record is not the engine state")
	}
	if err := checkVersion(s.ClusterVersion); err != nil {
		return err
	}
	if min(s.Time, s.LastAge, s.TokenFloor) < 0 || max(s.Time, s.LastAge, s.TokenFloor) > lease.MaxMagnitude ||
		s.Revision > lease.MaxMagnitude {
		return errors.New("the clock or a counter is out of range")
	}
	m.now, m.lastAge, m.floor = lease.Instant(s.Time), lease.Age(s.LastAge), lease.Token(s.TokenFloor)
	m.live.version, m.live.applied, m.live.events.revision = s.ClusterVersion, s.Applied, s.Revision
	if s.Epoch.IsValid() {
		m.live.epoch = new(s.Epoch.AsTime())
	}
	return nil
}

func (m *Machine) restoreSession(s *pb.SessionState) error {
	id := clientFromProto(s.Info)
	if id.ID == "" || m.clients.get(id.ID) != nil {
		return errors.New("the ID is empty or not unique")
	}
	if s.Ttl < int64(request.MinSessionTTL) || s.Ttl > int64(request.MaxTTL) || s.Deadline > int64(m.now)+s.Ttl {
		return errors.New("the TTL or deadline is out of range")
	}
	last := clientactor.Request{
		Seq:     s.LastSeq,
		Lock:    s.LastLock,
		Options: optionsFromProto(s.LastOptions),
		Status:  clientactor.Status(s.LastStatus),
		Token:   lease.Token(s.LastToken),
	}
	for _, e := range s.LastCycle {
		last.Cycle = append(last.Cycle, lease.Wait{
			Waiter: clientFromProto(e.Waiter), Lock: e.Lock, Blocker: clientFromProto(e.Blocker), Token: lease.Token(e.Token),
		})
	}
	m.addSession(id, clientactor.Session{TTL: lease.Duration(s.Ttl), Deadline: lease.Instant(s.Deadline), Last: last})
	return nil
}

func (m *Machine) restoreLock(s *pb.LockState) error {
	if s.Name == "" || m.locks.get(s.Name) != nil {
		return errors.New("the name is empty or not unique")
	}
	state := lockactor.State{
		Name: s.Name, LastToken: lease.Token(s.LastToken), Accepted: lease.Token(s.AcceptedToken), Values: maps.Clone(s.Values),
	}
	for _, claim := range s.Claims {
		x, err := m.decodeLease(s.Name, claim)
		if err != nil {
			return fmt.Errorf("session %q: %w", claim.SessionId, err)
		}
		state.Leases = append(state.Leases, x)
		m.live.charge(x.Client.User, usage{leases: 1})
	}
	if h := s.MinHold; h != nil {
		state.MinHold = &lease.Lease{
			Lock: s.Name, Client: clientFromProto(h.Session), Token: lease.Token(h.Token), Deadline: lease.Instant(h.Deadline),
		}
		m.live.charge(h.Session.GetUser(), usage{leases: 1})
	}
	restored, err := lockactor.Restore(state)
	if err != nil {
		return err
	}
	l := m.addLock(restored)
	for _, x := range slices.AppendSeq(slices.Collect(l.Holders()), l.Waiters()) {
		if !m.clients.at(x.Client.Index).Restore(x) {
			return fmt.Errorf("session %q: the lease or request contradicts the session's state", x.Client.ID)
		}
	}
	size := 0
	for key, value := range s.Values {
		size += storedSize(s.Name, key, value)
	}
	m.live.chargeStore(l, s.StoredBy, size)
	m.waiters += l.NumWaiters()
	m.lockDeadlines.set(l.index, l.Deadline())
	m.updateGraph(l, nil)
	m.live.locks.update(l, lease.Instant(s.LastUsed))
	return nil
}

// decodeLease converts and validates a lease or queued request.
func (m *Machine) decodeLease(lock string, s *pb.LockState_Claim) (lease.Lease, error) {
	c := m.clients.get(s.SessionId)
	if c == nil {
		return lease.Lease{}, errors.New("not found")
	}
	x := lease.Lease{
		Lock:     lock,
		Client:   c.id,
		Options:  optionsFromProto(s.Options),
		Token:    lease.Token(s.Token),
		Since:    lease.Instant(s.Since),
		Deadline: lease.Instant(s.Deadline),
		Slot:     s.Slot,
		Revoked:  s.Revoked,
	}
	switch {
	case min(x.TTL, x.MinHold) < 0 || max(x.TTL, x.MinHold) > lease.Duration(request.MaxTTL),
		x.MinHold != 0 && x.Mode == lease.Shared,
		x.Since < 0 || x.Since > m.now,
		!x.Granted() && x.Deadline != lease.Never:
		return x, errors.New("an option or time is out of range")
	}
	return x, nil
}

// checkRestored checks the invariants that span several records.
func (m *Machine) checkRestored() error {
	ages := make(map[lease.Age]bool, m.clients.len())
	for c := range m.clients.all {
		if age := c.id.Age; age < 1 || age > m.lastAge || ages[age] {
			return fmt.Errorf("session %q: age %d is out of range or not unique", c.id.ID, age)
		}
		ages[c.id.Age] = true
		last := &c.Session().Last
		if last.Status == clientactor.Queued && c.Waiting() == "" ||
			last.Status == clientactor.Granted && c.Lease(last.Lock) == nil {
			return fmt.Errorf("session %q: lock %q has no record of its last acquire", c.id.ID, last.Lock)
		}
	}
	if m.nextDeadline() <= m.now {
		return errors.New("a lease, minimum hold or session should have expired")
	}
	if m.graph.HasCycle() {
		return errors.New("the wait-for graph has a cycle")
	}
	return nil
}

func clientFromProto(s *pb.SessionInfo) *lease.Client {
	return &lease.Client{
		ID: s.GetId(), Name: s.GetName(), User: s.GetUser(), Metadata: maps.Clone(s.GetMetadata()), Age: lease.Age(s.GetAge()),
	}
}

func optionsFromProto(o *pb.AcquireOptions) lease.Options {
	return lease.Options{
		Mode: modeFromProto(o.GetMode()), NoWait: o.GetNoWait(), MaxQueue: o.GetMaxQueue(), Limit: o.GetLimit(),
		TTL: lease.Duration(o.GetTtl()), MinHold: lease.Duration(o.GetMinHold()),
	}
}

package reference

import (
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// This file builds the responses that the [Live] model expects for queries and acquires.

// Limits on the lists in responses, as documented in the schema.
const (
	maxSummary = 10
	maxDetail  = 1000
	maxLinks   = 100
)

func (m *Live) getLock(req *pb.GetLockRequest) *pb.Response {
	resp := &pb.GetLockResponse{Lock: m.traceLock(req.Lock, maxDetail)}
	return &pb.Response{Result: &pb.Response_GetLock{GetLock: resp}}
}

func (m *Live) getSession(req *pb.GetSessionRequest) *pb.Response {
	s := m.session(req.SessionId)
	if s == nil {
		return reject(pb.Reason_REASON_SESSION_NOT_FOUND)
	}
	resp := &pb.GetSessionResponse{Session: m.describeSession(s)}
	resp.Session.Requested = m.describeRequested(s)
	for _, l := range resp.Session.Leases {
		if len(onLock(m.queue, l.Lock)) > 0 {
			resp.Contended = append(resp.Contended, m.describeLock(l.Lock, maxSummary))
		}
	}
	slices.SortStableFunc(resp.Contended, func(a, b *pb.Lock) int {
		return int(b.WaiterCount) - int(a.WaiterCount)
	})
	resp.ContendedCount = uint32(len(resp.Contended))
	resp.Contended = first(resp.Contended, maxSummary)
	return &pb.Response{Result: &pb.Response_GetSession{GetSession: resp}}
}

func (m *Live) listLocks(req *pb.ListLocksRequest) *pb.Response {
	resp := &pb.ListLocksResponse{}
	for _, name := range slices.Sorted(maps.Keys(m.records)) {
		contended := len(onLock(m.queue, name)) > 0
		matches := strings.HasPrefix(name, req.Prefix) && (contended || !req.Contended)
		listed := m.size(name) != nil || m.inUse(name) && !req.Sized
		if req.Stored {
			listed = m.storedBytes(name) > 0 && (m.size(name) != nil || !req.Sized)
		}
		if matches && listed {
			resp.Locks = append(resp.Locks, m.describeLock(name, maxSummary))
		}
	}
	return &pb.Response{Result: &pb.Response_ListLocks{ListLocks: resp}}
}

func (m *Live) listSessions(req *pb.ListSessionsRequest) *pb.Response {
	sessions := filter(m.sessions, func(s *session) bool {
		return strings.HasPrefix(s.info.Name, req.Prefix)
	})
	slices.SortStableFunc(sessions, func(a, b *session) int {
		return strings.Compare(a.info.Name, b.info.Name)
	})
	resp := &pb.ListSessionsResponse{}
	for _, s := range sessions {
		view := m.describeSession(s)
		view.Leases = first(view.Leases, maxSummary)
		resp.Sessions = append(resp.Sessions, view)
	}
	return &pb.Response{Result: &pb.Response_ListSessions{ListSessions: resp}}
}

func (m *Live) getWaitChain(req *pb.GetWaitChainRequest) *pb.Response {
	s := m.session(req.SessionId)
	if s == nil {
		return reject(pb.Reason_REASON_SESSION_NOT_FOUND)
	}

	// The search is breadth first: chain grows while the loop reads it.
	chain := ownedBy(m.queue, s)
	for i := 0; i < min(len(chain), maxLinks); i++ {
		circular := m.circular(chain[i].lock)
		m.note("N11 wait chain has a circular holder", len(circular) > 0)
		for _, h := range m.listedHolders(chain[i].lock, maxSummary) {
			leadsOn := h.session.waiting() && !slices.Contains(circular, h)
			if leadsOn && !slices.Contains(chain, h.session.queued) {
				chain = append(chain, h.session.queued)
			}
		}
	}

	m.note("A1 wait chain with several links", len(chain) > 1)
	resp := &pb.GetWaitChainResponse{Truncated: len(chain) > maxLinks}
	for _, c := range first(chain, maxLinks) {
		lock := m.traceLock(c.lock, maxSummary)
		resp.Links = append(resp.Links, &pb.GetWaitChainResponse_Link{Waiter: m.describeWaiter(c), Lock: lock})
		if lock.HolderCount > maxSummary {
			resp.Truncated = true
		}
	}
	for _, c := range chain[len(resp.Links):] {
		resp.ContinuesAt = append(resp.ContinuesAt, c.session.info.Id)
	}
	return &pb.Response{Result: &pb.Response_GetWaitChain{GetWaitChain: resp}}
}

// describeAcquire returns the response to req, which is r or a retry of it.
func (m *Live) describeAcquire(r *acquisition, req *pb.AcquireRequest) *pb.AcquireResponse {
	resp := &pb.AcquireResponse{Status: r.status}
	if r.status == pb.AcquireStatus_ACQUIRE_STATUS_GRANTED {
		if !r.isSet() {
			resp.Lease = m.describeLease(r.claims[0])
		}
		if req.Lock == "" {
			resp.Leases = m.describeInNameOrder(r.claims)
		}
		return resp
	}

	resp.Lock = r.lock
	c := find(r.claims, func(c *claim) bool { return c.lock == r.lock })
	switch r.status {
	case pb.AcquireStatus_ACQUIRE_STATUS_QUEUED, pb.AcquireStatus_ACQUIRE_STATUS_LOCKED:
		lock := m.describeLock(c.lock, maxSummary)
		resp.Position = m.position(c)
		resp.Holders = lock.Holders
		resp.HolderCount = lock.HolderCount
		resp.WaiterCount = lock.WaiterCount
		resp.MinHold = lock.MinHold
		resp.Size = lock.Size
	case pb.AcquireStatus_ACQUIRE_STATUS_REPLACED:
		resp.Latest = m.highestVersion(c.lock)
		resp.RecordedLatest = m.recordedVersion(c.lock)
		m.note("N13 newer version has gone", resp.Latest <= c.latest)
	}
	return resp
}

// describeLock lists at most limit holders and limit waiters.
func (m *Live) describeLock(name string, limit int) *pb.Lock {
	holders := onLock(m.leases, name)
	waiters := onLock(m.queue, name)
	lock := &pb.Lock{
		Name:        name,
		LastToken:   m.record(name).counter,
		HolderCount: uint32(len(holders)),
		WaiterCount: uint32(len(waiters)),
		Limit:       m.limits[name],
	}
	if bytes := m.storedBytes(name); bytes > 0 {
		lock.StoredBytes = uint32(bytes)
		lock.StoredBy = m.payers[name]
	}
	if size, ok := m.sizes[name]; ok {
		lock.Size = &size.slots
		lock.ResizedBy = size.user
		lock.ResizedAgo = durationpb.New(m.now - size.since)
	}
	for _, c := range first(holders, limit) {
		lock.Holders = append(lock.Holders, m.describeHolder(c))
	}
	for _, c := range first(waiters, limit) {
		lock.Waiters = append(lock.Waiters, m.describeWaiter(c))
	}
	for _, c := range onLock(m.minHolds, name) {
		remaining := durationpb.New(c.minHoldEnd - m.now)
		lock.MinHold = &pb.MinHold{Token: c.token, Remaining: remaining, Session: c.session.info}
	}
	return lock
}

func (m *Live) describeSession(s *session) *pb.Session {
	leases := m.describeLeases(s)
	view := &pb.Session{
		Info:       s.info,
		Ttl:        durationpb.New(s.ttl),
		Remaining:  durationpb.New(s.deadline - m.now),
		Leases:     leases,
		LeaseCount: uint32(len(leases)),
	}
	if s.waiting() {
		view.WaitingFor = s.queued.lock
		view.RequestedCount = uint32(len(s.last.claims))
	}
	return view
}

// describeRequested returns the locks of the session's queued request, if it has one (N15).
func (m *Live) describeRequested(s *session) (locks []*pb.RequestedLock) {
	if !s.waiting() {
		return nil
	}
	for _, c := range s.last.claims {
		state := pb.RequestedLock_STATE_FREE
		if c.token != 0 {
			state = pb.RequestedLock_STATE_KEPT
		} else if m.busy(c) {
			state = pb.RequestedLock_STATE_BUSY
		}
		locks = append(locks, &pb.RequestedLock{
			Lock:  c.lock,
			Mode:  c.mode,
			Limit: c.limit,
			State: state,
			Size:  m.size(c.lock),
		})
	}
	return locks
}

// describeLeases returns the session's leases in lock-name order.
func (m *Live) describeLeases(s *session) []*pb.Lease {
	return m.describeInNameOrder(ownedBy(m.leases, s))
}

func (m *Live) describeInNameOrder(claims []*claim) (leases []*pb.Lease) {
	for _, c := range claims {
		leases = append(leases, m.describeLease(c))
	}
	slices.SortFunc(leases, func(a, b *pb.Lease) int { return strings.Compare(a.Lock, b.Lock) })
	return leases
}

func (m *Live) describeLease(c *claim) *pb.Lease {
	return &pb.Lease{
		Lock:      c.lock,
		Token:     c.token,
		Mode:      c.mode,
		Slot:      c.slot,
		Remaining: durationpb.New(c.expiry() - m.now),
		Revoked:   c.revoked,
	}
}

func (m *Live) describeHolder(c *claim) *pb.Holder {
	return &pb.Holder{
		Session: c.session.info,
		Lease:   m.describeLease(c),
		HeldFor: durationpb.New(m.now - c.since),
		Latest:  c.latest,
		Once:    c.once,
	}
}

func (m *Live) describeWaiter(c *claim) *pb.Waiter {
	var setSize uint32
	if c.request.isSet() {
		setSize = uint32(len(c.request.claims))
	}
	return &pb.Waiter{
		Session:   c.session.info,
		Mode:      c.mode,
		Limit:     c.limit,
		Position:  m.position(c),
		WaitedFor: durationpb.New(m.now - c.since),
		SetSize:   setSize,
		Latest:    c.latest,
		Once:      c.once,
	}
}

// position returns c's position in its queue, starting at 1, or 0 if it is not queued.
func (m *Live) position(c *claim) uint32 {
	index := slices.Index(onLock(m.queue, c.lock), c)
	return uint32(index + 1)
}

func first[T any](list []T, n int) []T { return list[:min(n, len(list))] }

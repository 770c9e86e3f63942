package reference

import (
	"cmp"
	"slices"
	"time"

	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// This file models the requests about sessions and their leases. Calls of note only count the
// special cases that a test has reached.

// openSession starts a session with the next age (N1).
func (m *Live) openSession(id, user string, req *pb.OpenSessionRequest) *pb.Response {
	m.lastAge++
	ttl := cmp.Or(req.Ttl.AsDuration(), 15*time.Second)
	info := &pb.SessionInfo{Id: id, Name: req.Name, User: user, Metadata: req.Metadata, Age: m.lastAge}
	m.sessions = append(m.sessions, &session{
		info:     info,
		ttl:      ttl,
		deadline: m.now + ttl,
		last:     &acquisition{},
	})
	return &pb.Response{Result: &pb.Response_OpenSession{OpenSession: &pb.OpenSessionResponse{SessionId: id}}}
}

// keepAlive extends a session, and reports its leases and last acquire (N2).
func (m *Live) keepAlive(s *session, req *pb.KeepAliveRequest) *pb.Response {
	ttl := req.Ttl.AsDuration()
	m.note("N2 TTL raised", ttl > s.ttl)
	m.note("N2 lower TTL ignored", ttl != 0 && ttl < s.ttl)
	if ttl > s.ttl {
		s.ttl = ttl
	}
	s.deadline = m.now + s.ttl
	resp := &pb.KeepAliveResponse{Leases: m.describeLeases(s), LastSeq: s.last.seq, LastStatus: s.last.status}
	m.note("N2 more than 20 leases", len(resp.Leases) > 20)
	return &pb.Response{Result: &pb.Response_KeepAlive{KeepAlive: resp}}
}

// closeSession ends a session. It also succeeds if the session has already ended (N3).
func (m *Live) closeSession(user string, req *pb.CloseSessionRequest) *pb.Response {
	resp := new(pb.CloseSessionResponse)
	if s := m.session(req.SessionId); s != nil {
		if s.info.User != user {
			return reject(pb.Reason_REASON_PERMISSION_DENIED)
		}
		resp.Closed = true
		resp.Leases = m.describeLeases(s)
		m.endSession(s)
	}
	return &pb.Response{Result: &pb.Response_CloseSession{CloseSession: resp}}
}

func (m *Live) endSession(s *session) {
	s.deadline = m.now
	m.expire()
}

// acquire handles a new request, a retry or a stale request, according to its seq (N5).
func (m *Live) acquire(s *session, req *pb.AcquireRequest) *pb.Response {
	if req.Seq < s.last.seq {
		return reject(pb.Reason_REASON_STALE_REQUEST)
	}
	args := normalize(req)
	retry := req.Seq == s.last.seq
	omitted := len(args) == 0
	if omitted && !retry {
		m.note("N15 new request without locks", true)
		return invalid("lock")
	}
	same := slices.EqualFunc(args, s.last.claims, func(a arguments, c *claim) bool { return a == c.arguments })
	canceled := s.last.status == pb.AcquireStatus_ACQUIRE_STATUS_CANCELED
	if retry && !omitted && !same && !canceled {
		m.note("N5 retry with different arguments", true)
		m.note("N15 retry with a different set", len(args) > 1)
		return invalid("seq")
	}

	m.note("N5 retry in "+s.last.status.String(), retry)
	m.note("N15 retry without locks in "+s.last.status.String(), omitted && s.last.isSet())
	s.deadline = m.now + s.ttl
	if !retry {
		m.note("N5 higher seq withdraws", s.waiting())
		m.withdraw(s, pb.AcquireStatus_ACQUIRE_STATUS_CANCELED)
		m.takeTurns()
		r := &acquisition{session: s, seq: req.Seq, lock: args[0].lock, number: m.newNumber(), since: m.now}
		for _, a := range args {
			r.claims = append(r.claims, &claim{arguments: a, request: r, session: s, number: r.number})
		}
		s.last = r
		m.arrive(r)
		m.takeTurns()
	}
	return &pb.Response{Result: &pb.Response_Acquire{Acquire: m.describeAcquire(s.last, req)}}
}

// cancelAcquire ensures that a request neither holds nor awaits a lock, even if it is yet to arrive
// (N6).
func (m *Live) cancelAcquire(s *session, req *pb.CancelAcquireRequest) *pb.Response {
	const canceled = pb.AcquireStatus_ACQUIRE_STATUS_CANCELED
	if req.Seq < s.last.seq {
		return reject(pb.Reason_REASON_STALE_REQUEST)
	}
	m.note("N6 cancel in "+s.last.status.String(), req.Seq == s.last.seq)
	m.note("N6 higher seq withdraws", req.Seq > s.last.seq && s.waiting())
	m.withdraw(s, canceled)
	if req.Seq > s.last.seq {
		s.last = &acquisition{seq: req.Seq, status: canceled}
	}
	if s.last.status == pb.AcquireStatus_ACQUIRE_STATUS_GRANTED {
		s.last.status = canceled
	}
	for _, c := range s.last.taken() {
		m.note("N10 late cancel", slices.Contains(m.minHolds, c))
		if slices.Contains(m.leases, c) {
			m.note("N15 cancel releases the remaining leases", s.last.status != canceled)
			m.endLease(c)
		}
		m.minHolds = without(m.minHolds, c)
		m.advanceQueue(c.lock)
	}
	resp := &pb.CancelAcquireResponse{Status: s.last.status}
	return &pb.Response{Result: &pb.Response_CancelAcquire{CancelAcquire: resp}}
}

// release ends a lease, if the session holds it with that token (N7).
func (m *Live) release(s *session, req *pb.ReleaseRequest) *pb.Response {
	m.activity = "a release"
	c := withToken(ownedBy(m.leases, s), req.Lock, req.Token)
	if c != nil {
		m.endLease(c)
	}
	hold := withToken(ownedBy(m.minHolds, s), req.Lock, req.Token)
	if hold != nil && req.SkipMinHold {
		m.note("N10 skip_min_hold", c != nil)
		m.note("N10 late skip_min_hold", c == nil)
		m.minHolds = without(m.minHolds, hold)
	}
	m.advanceQueue(req.Lock)
	if c != nil {
		m.cancelIfKept(c)
	}
	resp := &pb.ReleaseResponse{Released: c != nil}
	return &pb.Response{Result: &pb.Response_Release{Release: resp}}
}

// renew extends a lease's own deadline, and never shortens it (N7).
func (m *Live) renew(s *session, req *pb.RenewRequest) *pb.Response {
	c := withToken(ownedBy(m.leases, s), req.Lock, req.Token)
	if c == nil {
		return reject(pb.Reason_REASON_LEASE_NOT_FOUND)
	}
	deadline := m.now + req.Ttl.AsDuration()
	m.note("N7 renew of a revoked lease", c.revoked && deadline > c.deadline)
	m.note("N7 renew without a deadline", c.deadline == never)
	m.note("N7 renew would shorten", c.deadline != never && deadline < c.deadline)
	if !c.revoked {
		c.deadline = max(c.deadline, deadline)
	}
	return &pb.Response{Result: &pb.Response_Renew{Renew: &pb.RenewResponse{Lease: m.describeLease(c)}}}
}

// revoke freezes the expiry of a lease or, with force, ends it (N9).
func (m *Live) revoke(req *pb.RevokeRequest) *pb.Response {
	resp := &pb.RevokeResponse{}
	if c := withToken(m.leases, req.Lock, req.Token); c != nil {
		m.note("N9 force ends a lease", req.Force)
		c.revoke()
		if req.Force {
			m.endLease(c)
			m.advanceQueue(c.lock)
		}
		m.cancelIfKept(c)
		if slices.Contains(m.leases, c) {
			resp.Lease = m.describeLease(c)
		}
	}
	if hold := withToken(m.minHolds, req.Lock, req.Token); hold != nil && req.Force {
		m.note("N9 force clears a minimum hold", true)
		m.minHolds = without(m.minHolds, hold)
		m.advanceQueue(req.Lock)
	}
	return &pb.Response{Result: &pb.Response_Revoke{Revoke: resp}}
}

// revokeSession cancels a session's request and revokes its leases. With force, it ends the session
// (N9).
func (m *Live) revokeSession(req *pb.RevokeSessionRequest) *pb.Response {
	s := m.session(req.SessionId)
	if s == nil {
		return reject(pb.Reason_REASON_SESSION_NOT_FOUND)
	}
	m.note("N9 revoked session was waiting", s.waiting())
	m.note("N9 force ends a session", req.Force)
	m.abort(s, pb.AcquireStatus_ACQUIRE_STATUS_CANCELED)
	if req.Force {
		m.endSession(s)
	}
	resp := &pb.RevokeSessionResponse{Leases: m.describeLeases(s)}
	return &pb.Response{Result: &pb.Response_RevokeSession{RevokeSession: resp}}
}

// abort withdraws the session's request and revokes its leases (N8, N9).
func (m *Live) abort(s *session, status pb.AcquireStatus) {
	m.withdraw(s, status)
	for _, c := range ownedBy(m.leases, s) {
		c.revoke()
	}
}

// withdraw removes the session's queued request, if any, and gives it a final status.
func (m *Live) withdraw(s *session, status pb.AcquireStatus) {
	if s.waiting() {
		m.fail(s.last, status)
	}
}

func (s *session) waiting() bool { return s.queued != nil }

func (c *claim) revoke() {
	c.deadline = c.expiry()
	c.revoked = true
}

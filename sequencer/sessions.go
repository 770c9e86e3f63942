package sequencer

import (
	"cmp"
	"maps"

	"github.com/leasekeeper/lkactor/clientactor"
	"github.com/leasekeeper/lkactor/lockactor"
	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/pb"
	"github.com/leasekeeper/lkactor/sequencer/request"
)

// This file implements the requests of section N. They have already passed validate.

func (m *Machine) openSession(req *pb.OpenSessionRequest, id string) *pb.Response {
	if id == "" || m.clients.get(id) != nil {
		return request.Invalid("new_session_id", "must be set and unique").Response()
	}
	m.lastAge++
	ttl := lease.Duration(cmp.Or(req.Ttl.AsDuration(), request.DefaultSessionTTL))
	c := m.addSession(
		&lease.Client{ID: id, Name: req.Name, Age: m.lastAge, User: m.live.user, Metadata: maps.Clone(req.Metadata)},
		clientactor.Session{TTL: ttl, Deadline: m.now.Add(ttl)})
	m.emitClientEvent(lease.EventSessionOpened, 0, c)
	return &pb.Response{Result: &pb.Response_OpenSession{OpenSession: &pb.OpenSessionResponse{SessionId: id}}}
}

func (m *Machine) addSession(id *lease.Client, s clientactor.Session) *clientRecord {
	c := m.addClient(id.ID, id, clientactor.NewSession(s))
	m.live.sessions.byName.ReplaceOrInsert(id)
	m.live.sessions.byUser.ReplaceOrInsert(id)
	m.live.charge(id.User, usage{sessions: 1})
	m.sessionDeadlines.set(id.Index, s.Deadline)
	return c
}

// removeSession deletes a session that no longer holds or awaits a lock.
func (m *Machine) removeSession(c *clientRecord, cause lease.Cause) {
	m.emitClientEvent(lease.EventClientEnded, cause, c)
	m.sessionDeadlines.set(c.id.Index, lease.Never)
	m.live.sessions.byName.Delete(c.id)
	m.live.sessions.byUser.Delete(c.id)
	m.live.charge(c.id.User, usage{sessions: -1})
	m.clients.remove(c.id.ID, c.id.Index)
}

// ownSession returns a session that the sender of the current command may use (N1).
func (m *Machine) ownSession(id string) (*clientRecord, *pb.Error) {
	c := m.clients.get(id)
	if c == nil {
		return nil, sessionNotFound(id)
	}
	if c.id.User != m.live.user {
		return nil, notOwner(id)
	}
	return c, nil
}

func notOwner(id string) *pb.Error {
	return pb.Errorf(pb.Reason_REASON_PERMISSION_DENIED, "session %q belongs to another user", id)
}

func sessionNotFound(id string) *pb.Error {
	return pb.Errorf(pb.Reason_REASON_SESSION_NOT_FOUND, "session %q not found: it has ended or never existed", id)
}

func staleRequest(c *clientRecord, seq uint64) *pb.Error {
	return pb.Errorf(pb.Reason_REASON_STALE_REQUEST,
		"stale request: seq %d is lower than the session's last seq, %d", seq, c.Session().Last.Seq)
}

func (m *Machine) keepAlive(req *pb.KeepAliveRequest) *pb.Response {
	c, err := m.ownSession(req.SessionId)
	if err != nil {
		return err.Response()
	}
	m.askClient(c, clientactor.Command{Op: clientactor.KeepAlive})
	last := &c.Session().Last
	return &pb.Response{Result: &pb.Response_KeepAlive{KeepAlive: &pb.KeepAliveResponse{
		Leases: m.viewAt(m.now).leases(c.Leases()), LastSeq: last.Seq, LastStatus: pb.AcquireStatus(last.Status),
	}}}
}

func (m *Machine) closeSession(req *pb.CloseSessionRequest) *pb.Response {
	if c, err := m.ownSession(req.SessionId); err == nil {
		m.end([]*clientRecord{c}, lease.CauseSessionClosed, nil)
	} else if err.Reason != pb.Reason_REASON_SESSION_NOT_FOUND {
		return err.Response()
	}
	return &pb.Response{Result: &pb.Response_CloseSession{CloseSession: &pb.CloseSessionResponse{}}}
}

func (m *Machine) acquire(req *pb.AcquireRequest) *pb.Response {
	c, err := m.ownSession(req.SessionId)
	if err != nil {
		return err.Response()
	}
	options := lease.Options{
		Mode:     modeFromProto(req.Mode),
		NoWait:   req.NoWait,
		MaxQueue: req.MaxQueue,
		Limit:    req.Limit,
		TTL:      lease.Duration(req.Ttl.AsDuration()),
		MinHold:  lease.Duration(req.MinHold.AsDuration()),
	}
	switch m.askClient(c, clientactor.Command{Op: clientactor.Acquire, Seq: req.Seq, Lock: req.Lock, Options: options}) {
	case clientactor.Stale:
		return staleRequest(c, req.Seq).Response()
	case clientactor.Mismatch:
		return request.Invalid("seq", "%d was already used with different arguments; use a higher seq", req.Seq).Response()
	case clientactor.Busy:
		m.withdraw(c, lease.CauseCanceled)
	case clientactor.Accepted:
		m.withdraw(c, lease.CauseCanceled)
		m.request(c, m.ensureLock(req.Lock), options)
	}
	return m.viewAt(m.now).acquireStatus(c, req.Seq)
}

func (m *Machine) cancelAcquire(req *pb.CancelAcquireRequest) *pb.Response {
	c, err := m.ownSession(req.SessionId)
	if err != nil {
		return err.Response()
	}
	if m.askClient(c, clientactor.Command{Op: clientactor.Cancel, Seq: req.Seq}) == clientactor.Stale {
		return staleRequest(c, req.Seq).Response()
	}
	m.withdraw(c, lease.CauseCanceled)
	last := &c.Session().Last
	if last.Token != 0 {
		m.changeLease(c, last.Lock, lockactor.Command{
			Op: lockactor.Release, Token: last.Token, Cause: lease.CauseCanceled, SkipMinHold: true,
		})
	}
	resp := &pb.CancelAcquireResponse{Status: pb.AcquireStatus(last.Status)}
	return &pb.Response{Result: &pb.Response_CancelAcquire{CancelAcquire: resp}}
}

func (m *Machine) renew(req *pb.RenewRequest) *pb.Response {
	c, err := m.ownSession(req.SessionId)
	if err != nil {
		return err.Response()
	}
	deadline := m.now.Add(lease.Duration(req.Ttl.AsDuration()))
	cmd := lockactor.Command{Op: lockactor.Extend, Token: lease.Token(req.Token), Deadline: deadline}
	if !m.changeLease(c, req.Lock, cmd).OK {
		return pb.Errorf(pb.Reason_REASON_LEASE_NOT_FOUND,
			"lease not found: the session does not hold lock %q with token %d", req.Lock, req.Token).Response()
	}
	resp := &pb.RenewResponse{Lease: m.viewAt(m.now).lease(c.Lease(req.Lock))}
	return &pb.Response{Result: &pb.Response_Renew{Renew: resp}}
}

func (m *Machine) release(req *pb.ReleaseRequest) *pb.Response {
	c, err := m.ownSession(req.SessionId)
	if err != nil {
		return err.Response()
	}
	released := m.changeLease(c, req.Lock, lockactor.Command{
		Op: lockactor.Release, Token: lease.Token(req.Token),
		Cause: lease.CauseReleased, SkipMinHold: req.SkipMinHold,
	}).OK
	return &pb.Response{Result: &pb.Response_Release{Release: &pb.ReleaseResponse{Released: released}}}
}

func (m *Machine) revoke(req *pb.RevokeRequest) *pb.Response {
	l, token, resp := m.peekLock(req.Lock), lease.Token(req.Token), new(pb.RevokeResponse)
	var target lease.Lease
	for h := range l.Holders() {
		if h.Token == token {
			target = h
			break
		}
	}
	if req.Force && l.MinHold() != nil {
		target = *l.MinHold()
	}
	switch {
	case target.Token != token: // the lease has already ended
	case req.Force:
		m.askLock(m.locks.get(req.Lock), lockactor.Command{
			Op: lockactor.Release, Client: target.Client, Ref: target.Ref, Token: token,
			Cause: lease.CauseRevoked, SkipMinHold: true,
		})
	default:
		c := m.clients.at(target.Client.Index)
		m.revokeLease(c, req.Lock, lease.CauseRevoked)
		resp.Lease = m.viewAt(m.now).lease(c.Lease(req.Lock))
	}
	return &pb.Response{Result: &pb.Response_Revoke{Revoke: resp}}
}

func (m *Machine) revokeSession(req *pb.RevokeSessionRequest) *pb.Response {
	c := m.clients.get(req.SessionId)
	if c == nil {
		return sessionNotFound(req.SessionId).Response()
	}
	m.withdraw(c, lease.CauseRevoked)
	m.revokeAll(c, lease.CauseRevoked)
	if req.Force {
		m.end([]*clientRecord{c}, lease.CauseRevoked, nil)
	}
	resp := &pb.RevokeSessionResponse{Leases: m.viewAt(m.now).leases(c.Leases())}
	return &pb.Response{Result: &pb.Response_RevokeSession{RevokeSession: resp}}
}

func (m *Machine) revokeAll(c *clientRecord, cause lease.Cause) {
	for _, held := range c.Revocable() {
		m.revokeLease(c, held.Lock, cause)
	}
}

// revokeLease freezes a lease at its current expiry, so that keepalives no longer extend it (N9).
func (m *Machine) revokeLease(c *clientRecord, lock string, cause lease.Cause) {
	m.changeLease(c, lock, lockactor.Command{Op: lockactor.Revoke, Cause: cause, Deadline: c.Session().Deadline})
}

package admission

import (
	"cmp"
	"fmt"

	"github.com/leasekeeper/lkactor/sequencer/access"
	"github.com/leasekeeper/lkactor/sequencer/machine"
	"github.com/leasekeeper/lkactor/sequencer/pb"
	"github.com/leasekeeper/lkactor/sequencer/request"
)

// This file checks the quotas. The leader does that before it logs a request, because quotas are
// local settings, and must not change the result of a logged command.

// A reservation counts what the commands of one proposal may add to the state. It ignores what they
// may free, so a request can be rejected slightly below a limit.
type reservation struct {
	usage    map[string]machine.Usage    // by user
	acquires map[string]reservedAcquires // by session ID
	stores   map[string]*account         // each lock's last writer in the proposal
}

// reservedAcquires describes the new acquires of one session in a proposal.
type reservedAcquires struct {
	count   int // of their locks
	lastSeq uint64
}

// enforceQuotas rejects the calls of a proposal that could exceed a quota, and returns the others.
func (q *Queue) enforceQuotas(calls []*Call) []*Call {
	reserved := reservation{
		usage:    make(map[string]machine.Usage),
		acquires: make(map[string]reservedAcquires),
		stores:   make(map[string]*account),
	}
	admitted := calls[:0]
	for _, call := range calls {
		if err := q.reserve(&reserved, call); err != nil {
			q.reject(call, err)
			continue
		}
		admitted = append(admitted, call)
	}
	return admitted
}

// reserve adds a call to r, or returns an error if it could exceed the user's quota.
func (q *Queue) reserve(r *reservation, call *Call) *pb.Error {
	user := call.account
	switch op := call.Request.Op.(type) {
	case *pb.Request_OpenSession:
		ttl := cmp.Or(op.OpenSession.Ttl.AsDuration(), request.DefaultSessionTTL)
		if ttl > user.quota.MaxTTL {
			return access.LimitError("max_ttl", user.quota.MaxTTL)
		}
		return q.reserveUsage(r, user, machine.Usage{Sessions: 1})
	case *pb.Request_KeepAlive:
		if op.KeepAlive.Ttl.AsDuration() > user.quota.MaxTTL {
			return access.LimitError("max_ttl", user.quota.MaxTTL)
		}
	case *pb.Request_Acquire:
		return q.reserveAcquire(r, user, op.Acquire)
	case *pb.Request_MarkDone:
		return q.reserveRecords(r, user, op.MarkDone.Lock, 0, op.MarkDone.Once)
	case *pb.Request_Write:
		return q.reserveWrite(r, user, op.Write)
	}
	return nil
}

// reserveUsage adds delta to what the user has reserved. The caller checks the quota of leases.
func (q *Queue) reserveUsage(r *reservation, user *account, delta machine.Usage) *pb.Error {
	reserved := r.usage[user.name].Plus(delta)
	total := q.machine.Usage(user.name).Plus(reserved)
	switch {
	case delta.Sessions > 0 && total.Sessions > user.quota.Sessions:
		return access.QuotaFullError("sessions", user.quota.Sessions)
	case delta.StoredBytes > 0 && total.StoredBytes > user.quota.StoredBytes:
		return access.StoreFullError(user.quota.StoredBytes)
	}
	r.usage[user.name] = reserved
	return nil
}

func (q *Queue) reserveAcquire(r *reservation, user *account, req *pb.AcquireRequest) *pb.Error {
	session, ok := q.machine.Session(req.SessionId)
	if !ok || session.User != user.name {
		return nil // the machine will reject it, because the user has no such session
	}
	reserved := r.acquires[req.SessionId]
	if req.Seq <= max(session.LastSeq, reserved.lastSeq) {
		return nil // a retry adds nothing, and rejecting it would hide a grant from its session
	}

	claims := request.NumClaims(req)
	if claims == 0 {
		return nil // the request will fail, and so must not make the next one pass for a retry (N15)
	}

	// The session's queued request may be granted first, so its locks count too.
	own := session.Leases + session.Awaited + reserved.count + claims
	if own > user.quota.LeasesPerSession {
		return access.LimitError("leases_per_session", user.quota.LeasesPerSession)
	}
	// This session alone would exceed the user's quota. Unlike with the full quota below, waiting
	// for other sessions to end would not help.
	if own > user.quota.Leases {
		return access.LimitError("leases", user.quota.Leases)
	}
	for claim := range request.Claims(req) {
		// A minimum hold can outlive its session. A lease cannot, so its own TTL needs no check.
		if claim.GetMinHold().AsDuration() > user.quota.MaxTTL {
			return access.LimitError("max_ttl", user.quota.MaxTTL)
		}
		if err := q.reserveRecords(r, user, claim.GetLock(), claim.GetLatest(), claim.GetOnce()); err != nil {
			return err
		}
	}
	growth := claims
	if reserved.count == 0 {
		growth -= session.Remembered // a new acquire frees what the last one still counts for
	}
	// Check even if the usage does not grow, or a user could leave any number of minimum holds by
	// acquiring sets repeatedly.
	if q.machine.Usage(user.name).Leases+r.usage[user.name].Leases+growth > user.quota.Leases {
		return access.QuotaFullError("leases", user.quota.Leases)
	}
	if err := q.reserveUsage(r, user, machine.Usage{Leases: max(growth, 0)}); err != nil {
		return err
	}
	r.acquires[req.SessionId] = reservedAcquires{count: reserved.count + claims, lastSeq: req.Seq}
	return nil
}

// reserveRecords reserves the room in a lock's store for the version of a job's work (latest) and
// the value that it will mark as done (once). Either may be zero (N14).
//
// Only a new record needs room. The growth of an existing record is bounded, and refusing it would
// stop a whole fleet weeks after it was deployed, or make finished work run again.
//
// The room is checked for a new acquire and for MarkDone, so a grant never fails for lack of it.
// The user who pays for the lock's stored values pays for its records too, or the requester if the
// lock stores nothing yet.
func (q *Queue) reserveRecords(r *reservation, user *account, lock string, latest int64, once string) *pb.Error {
	if latest == 0 && once == "" {
		return nil
	}
	growth, name := q.machine.NewRecordBytes(lock, user.name, latest, once)
	payer := cmp.Or(r.stores[lock], q.accounts[name])
	if payer == nil {
		// A quota arrives with its user's calls, and this leader has had none from the payer.
		// A guess could refuse jobs after every restart, and a lock's records have a bounded size.
		return nil
	}
	err := q.reserveUsage(r, payer, machine.Usage{StoredBytes: growth})
	if err != nil && payer != user {
		err.Message += fmt.Sprintf("; the values of lock %q count against user %q", lock, payer.name)
	}
	return err
}

func (q *Queue) reserveWrite(r *reservation, user *account, req *pb.WriteRequest) *pb.Error {
	growth := max(0, q.machine.StoreGrowth(req.Lock, req.Key, req.Value))
	l := q.machine.Lock(req.Lock)
	if l.StoredBy != user.name && r.stores[req.Lock] != user {
		growth += l.StoredBytes // all of a lock's values are charged to its last writer
	}
	if err := q.reserveUsage(r, user, machine.Usage{StoredBytes: growth}); err != nil {
		return err
	}
	r.stores[req.Lock] = user
	return nil
}

// Usage reports a user's consumption of one limit in its [access.Quota].
type Usage struct {
	User  string
	Limit string // the name in snake case, such as "stored_bytes"
	Used  int
	Max   int
}

// Usage returns the usage of every user who has made a call, in no particular order.
func (q *Queue) Usage() []Usage {
	var all []Usage
	for name, user := range q.accounts {
		u := q.machine.Usage(name)
		inFlight := max(user.reserved.inFlight, user.polls.inFlight, user.regular.inFlight, user.reads.inFlight)
		all = append(all,
			Usage{User: name, Limit: "sessions", Used: u.Sessions, Max: user.quota.Sessions},
			Usage{User: name, Limit: "leases", Used: u.Leases, Max: user.quota.Leases},
			Usage{User: name, Limit: "stored_bytes", Used: u.StoredBytes, Max: user.quota.StoredBytes},
			Usage{User: name, Limit: "watches", Used: user.watches, Max: user.quota.Watches},
			Usage{User: name, Limit: "in_flight", Used: inFlight, Max: user.quota.InFlight})
	}
	return all
}

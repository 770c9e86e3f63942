package sequencer

import (
	"cmp"

	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/access"
	"github.com/leasekeeper/lkactor/sequencer/machine"
	"github.com/leasekeeper/lkactor/sequencer/pb"
	"github.com/leasekeeper/lkactor/sequencer/request"
)

// A tenant is the leader's bookkeeping for one user. It is not replicated.
type tenant struct {
	name  string
	quota access.Quota // as of the user's latest call

	reserved, regular, reads lane

	watches   int    // parked ListEvents calls
	readBytes int    // spent on queries in readRound; see mayRead
	readRound uint64 // a value of sequencerActor.round

	deadlockProneUntil lease.Instant // see deadlockMemory
}

func (a *sequencerActor) tenantOf(user *access.User) *tenant {
	t := a.tenants[user.Name]
	if t == nil {
		t = &tenant{name: user.Name}
		a.tenants[user.Name] = t
	}
	t.quota = user.Quota.Or(a.config.Quota)
	return t
}

// reject answers a call that would exceed a limit.
func (a *sequencerActor) reject(call *Call, err *pb.Error) {
	if a.config.OnLimit != nil {
		a.config.OnLimit(call.User.Name, err)
	}
	a.reply(call, err.Response())
}

// A reservation counts what the commands of one proposal may add to the state. It ignores what
// they may free, so a request can be rejected slightly below a limit.
type reservation struct {
	usage    map[*tenant]machine.Usage
	acquires map[string]reservedAcquires // by session ID
	stores   map[string]*tenant          // each lock's last writer in the proposal
}

// reservedAcquires describes the new acquires of one session in a proposal.
type reservedAcquires struct {
	count   int
	lastSeq uint64
}

// reserve adds a call to r, or returns an error if it could exceed the user's quota.
func (a *sequencerActor) reserve(r *reservation, call *Call) *pb.Error {
	t := call.tenant
	switch op := call.Request.Op.(type) {
	case *pb.Request_OpenSession:
		if cmp.Or(op.OpenSession.Ttl.AsDuration(), request.DefaultSessionTTL) > t.quota.MaxTTL {
			return access.LimitError("max_ttl", t.quota.MaxTTL)
		}
		return a.reserveUsage(r, t, machine.Usage{Sessions: 1})
	case *pb.Request_Acquire:
		return a.reserveAcquire(r, t, op.Acquire)
	case *pb.Request_Write:
		return a.reserveWrite(r, t, op.Write)
	}
	return nil
}

func (a *sequencerActor) reserveUsage(r *reservation, t *tenant, delta machine.Usage) *pb.Error {
	reserved := r.usage[t].Plus(delta)
	total := a.machine.Usage(t.name).Plus(reserved)
	switch {
	case delta.Sessions > 0 && total.Sessions > t.quota.Sessions:
		return access.LimitError("sessions", t.quota.Sessions)
	case delta.Leases > 0 && total.Leases > t.quota.Leases:
		return access.LimitError("leases", t.quota.Leases)
	case delta.StoredBytes > 0 && total.StoredBytes > t.quota.StoredBytes:
		return access.LimitError("stored_bytes", t.quota.StoredBytes)
	}
	r.usage[t] = reserved
	return nil
}

func (a *sequencerActor) reserveAcquire(r *reservation, t *tenant, req *pb.AcquireRequest) *pb.Error {
	session, ok := a.machine.Session(req.SessionId)
	if !ok || session.User != t.name {
		return nil // the request will fail (N1)
	}
	reserved := r.acquires[req.SessionId]
	if req.Seq <= max(session.LastSeq, reserved.lastSeq) {
		return nil // a retry adds nothing, and rejecting it would hide a grant from its session
	}
	if req.MinHold.AsDuration() > t.quota.MaxTTL {
		return access.LimitError("max_ttl", t.quota.MaxTTL)
	}
	leases := session.Leases + reserved.count
	if session.Waiting {
		leases++ // the session's queued request may be granted first
	}
	if leases >= t.quota.LeasesPerSession {
		return access.LimitError("leases_per_session", t.quota.LeasesPerSession)
	}
	if err := a.reserveUsage(r, t, machine.Usage{Leases: 1}); err != nil {
		return err
	}
	r.acquires[req.SessionId] = reservedAcquires{reserved.count + 1, req.Seq}
	return nil
}

func (a *sequencerActor) reserveWrite(r *reservation, t *tenant, req *pb.WriteRequest) *pb.Error {
	growth := max(0, a.machine.StoreGrowth(req.Lock, req.Key, req.Value))
	l := a.machine.Lock(req.Lock)
	if l.StoredBy != t.name && r.stores[req.Lock] != t {
		growth += l.StoredBytes // all of a lock's values are charged to its last writer
	}
	if err := a.reserveUsage(r, t, machine.Usage{StoredBytes: growth}); err != nil {
		return err
	}
	r.stores[req.Lock] = t
	return nil
}

// mayWatch reports whether t may park another ListEvents call. If t is at its limit, mayWatch first
// ends the polls that their callers have abandoned.
func (a *sequencerActor) mayWatch(t *tenant) bool {
	if t.watches >= t.quota.Watches {
		for p := range a.eventPolls {
			select {
			case <-p.call.Abandoned:
				a.finishPoll(p)
			default:
			}
		}
	}
	return t.watches < t.quota.Watches
}

// Usage reports a user's consumption of one limit in its [access.Quota].
type Usage struct {
	User, Limit string
	Used, Max   int
}

// Usage returns the usage of every user who has called this member while it was the leader, in no
// particular order. It returns nil if the member is not the leader or has stopped.
func (h *Handle) Usage() []Usage {
	response, err := h.ask(getUsage{})
	if err != nil {
		return nil
	}
	return response.([]Usage)
}

func (a *sequencerActor) usage() []Usage {
	if a.term == nil {
		return nil
	}
	var all []Usage
	for name, t := range a.tenants {
		u := a.machine.Usage(name)
		inFlight := max(t.reserved.inFlight, t.regular.inFlight, t.reads.inFlight)
		all = append(all,
			Usage{name, "sessions", u.Sessions, t.quota.Sessions},
			Usage{name, "leases", u.Leases, t.quota.Leases},
			Usage{name, "stored_bytes", u.StoredBytes, t.quota.StoredBytes},
			Usage{name, "watches", t.watches, t.quota.Watches},
			Usage{name, "in_flight", inFlight, t.quota.InFlight})
	}
	return all
}

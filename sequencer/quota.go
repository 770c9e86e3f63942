package sequencer

import (
	"cmp"

	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/access"
	"github.com/leasekeeper/lkactor/sequencer/machine"
	"github.com/leasekeeper/lkactor/sequencer/pb"
	"github.com/leasekeeper/lkactor/sequencer/request"
)

// A userState is the leader's bookkeeping for one user. It is not replicated.
type userState struct {
	name  string
	quota access.Quota // as of the user's latest call

	// See laneFor for which calls wait where.
	reserved lane
	regular  lane
	reads    lane

	watches   int    // parked ListEvents calls
	readBytes int    // spent on queries in readRound; see mayRead
	readRound uint64 // a value of sequencerActor.round

	cycleProneUntil lease.Instant // see cycleMemory
}

func (a *sequencerActor) stateOf(user *access.User) *userState {
	state := a.userStates[user.Name]
	if state == nil {
		state = &userState{name: user.Name}
		a.userStates[user.Name] = state
	}
	state.quota = user.Quota.Or(a.config.Quota)
	return state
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
	usage    map[*userState]machine.Usage
	acquires map[string]reservedAcquires // by session ID
	stores   map[string]*userState       // each lock's last writer in the proposal
}

// reservedAcquires describes the new acquires of one session in a proposal.
type reservedAcquires struct {
	count   int
	lastSeq uint64
}

// reserve adds a call to r, or returns an error if it could exceed the user's quota.
func (a *sequencerActor) reserve(r *reservation, call *Call) *pb.Error {
	user := call.userState
	switch op := call.Request.Op.(type) {
	case *pb.Request_OpenSession:
		ttl := cmp.Or(op.OpenSession.Ttl.AsDuration(), request.DefaultSessionTTL)
		if ttl > user.quota.MaxTTL {
			return access.LimitError("max_ttl", user.quota.MaxTTL)
		}
		return a.reserveUsage(r, user, machine.Usage{Sessions: 1})
	case *pb.Request_KeepAlive:
		if op.KeepAlive.Ttl.AsDuration() > user.quota.MaxTTL {
			return access.LimitError("max_ttl", user.quota.MaxTTL)
		}
	case *pb.Request_Acquire:
		return a.reserveAcquire(r, user, op.Acquire)
	case *pb.Request_Write:
		return a.reserveWrite(r, user, op.Write)
	}
	return nil
}

func (a *sequencerActor) reserveUsage(r *reservation, user *userState, delta machine.Usage) *pb.Error {
	reserved := r.usage[user].Plus(delta)
	total := a.machine.Usage(user.name).Plus(reserved)
	switch {
	case delta.Sessions > 0 && total.Sessions > user.quota.Sessions:
		return access.LimitError("sessions", user.quota.Sessions)
	case delta.Leases > 0 && total.Leases > user.quota.Leases:
		return access.LimitError("leases", user.quota.Leases)
	case delta.StoredBytes > 0 && total.StoredBytes > user.quota.StoredBytes:
		return access.LimitError("stored_bytes", user.quota.StoredBytes)
	}
	r.usage[user] = reserved
	return nil
}

func (a *sequencerActor) reserveAcquire(r *reservation, user *userState, req *pb.AcquireRequest) *pb.Error {
	session, ok := a.machine.Session(req.SessionId)
	if !ok || session.User != user.name {
		return nil // the request will fail (N1)
	}
	reserved := r.acquires[req.SessionId]
	if req.Seq <= max(session.LastSeq, reserved.lastSeq) {
		return nil // a retry adds nothing, and rejecting it would hide a grant from its session
	}

	if req.MinHold.AsDuration() > user.quota.MaxTTL {
		return access.LimitError("max_ttl", user.quota.MaxTTL)
	}
	leases := session.Leases + reserved.count
	if session.Waiting {
		leases++ // the session's queued request may be granted first
	}
	if leases >= user.quota.LeasesPerSession {
		return access.LimitError("leases_per_session", user.quota.LeasesPerSession)
	}
	if err := a.reserveUsage(r, user, machine.Usage{Leases: 1}); err != nil {
		return err
	}
	r.acquires[req.SessionId] = reservedAcquires{count: reserved.count + 1, lastSeq: req.Seq}
	return nil
}

func (a *sequencerActor) reserveWrite(r *reservation, user *userState, req *pb.WriteRequest) *pb.Error {
	growth := max(0, a.machine.StoreGrowth(req.Lock, req.Key, req.Value))
	l := a.machine.Lock(req.Lock)
	if l.StoredBy != user.name && r.stores[req.Lock] != user {
		growth += l.StoredBytes // all of a lock's values are charged to its last writer
	}
	if err := a.reserveUsage(r, user, machine.Usage{StoredBytes: growth}); err != nil {
		return err
	}
	r.stores[req.Lock] = user
	return nil
}

// mayWatch reports whether user may park another ListEvents call. If user is at its limit, mayWatch
// first ends the polls that their callers have abandoned.
func (a *sequencerActor) mayWatch(user *userState) bool {
	if user.watches >= user.quota.Watches {
		for p := range a.eventPolls {
			select {
			case <-p.call.Abandoned:
				a.finishPoll(p)
			default:
			}
		}
	}
	return user.watches < user.quota.Watches
}

// Usage reports a user's consumption of one limit in its [access.Quota].
type Usage struct {
	User  string
	Limit string // the name in snake case, such as "stored_bytes"
	Used  int
	Max   int
}

func (a *sequencerActor) usage() []Usage {
	if a.term == nil {
		return nil
	}
	var all []Usage
	for name, user := range a.userStates {
		u := a.machine.Usage(name)
		inFlight := max(user.reserved.inFlight, user.regular.inFlight, user.reads.inFlight)
		all = append(all,
			Usage{User: name, Limit: "sessions", Used: u.Sessions, Max: user.quota.Sessions},
			Usage{User: name, Limit: "leases", Used: u.Leases, Max: user.quota.Leases},
			Usage{User: name, Limit: "stored_bytes", Used: u.StoredBytes, Max: user.quota.StoredBytes},
			Usage{User: name, Limit: "watches", Used: user.watches, Max: user.quota.Watches},
			Usage{User: name, Limit: "in_flight", Used: inFlight, Max: user.quota.InFlight})
	}
	return all
}

package machinetest

import (
	"github.com/leasekeeper/lkactor/clientactor"
	"github.com/leasekeeper/lkactor/deadlock"
	"github.com/leasekeeper/lkactor/lockactor"
	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/machine"
)

// SpoilResponses moves the actors of m to a host that destroys each response as soon as the
// contract of [machine.Actor] allows. It returns m.
//
// A real host reuses its responses, so a late read sees the next one. That looks plausible, and may
// even be right in most tests. Here it sees nonsense, and the test fails.
func SpoilResponses(m *machine.Machine) *machine.Machine {
	m.MoveTo(&spoilingHost{
		locks:   responses[lockactor.Response]{spoil: spoilLockResponse},
		clients: responses[clientactor.Response]{spoil: spoilClientResponse},
		graphs:  responses[deadlock.Response]{spoil: spoilGraphResponse},
	})
	return m
}

type spoilingHost struct {
	locks   responses[lockactor.Response]
	clients responses[clientactor.Response]
	graphs  responses[deadlock.Response]
}

func (h *spoilingHost) SpawnLock() machine.Actor { return h.locks.spawn(new(lockactor.Lock).Handle) }

func (h *spoilingHost) SpawnClient() machine.Actor {
	return h.clients.spawn(new(clientactor.ClientState).Handle)
}

func (h *spoilingHost) SpawnGraph() machine.Actor { return h.graphs.spawn(new(deadlock.Graph).Handle) }

// responses tracks the latest response to a command among the actors of one kind.
type responses[R any] struct {
	spoil  func(*R)
	latest *R
}

func (rs *responses[R]) spawn(handle func(request any, r *R) (any, error)) machine.Actor {
	return actorFunc(func(request any) (any, error) {
		r := new(R)
		response, err := handle(request, r)
		if isCommand := response == any(r); isCommand {
			if rs.latest != nil {
				rs.spoil(rs.latest)
			}
			rs.latest = r
		}
		return response, err
	})
}

type actorFunc func(request any) (any, error)

func (f actorFunc) Ask(request any) (any, error) { return f(request) }
func (f actorFunc) Stop()                        {}

func spoilLockResponse(r *lockactor.Response) {
	nonsense := lease.Entry{Lock: "spoiled", Token: -1}
	for i := range r.Events {
		r.Events[i] = lease.Event{Entry: nonsense}
	}
	r.Result = lockactor.Result{OK: !r.OK, Joined: !r.Joined, Withdrawn: !r.Withdrawn, Lease: nonsense}
	r.Summary = lockactor.Summary{LastToken: -1, Holders: -1, Waiters: -1}
}

func spoilClientResponse(r *clientactor.Response) {
	*r = clientactor.Response{Verdict: ^r.Verdict, Summary: clientactor.Summary{Leases: -1, Waiting: "spoiled"}}
}

// spoilGraphResponse leaves the elements of the old Victims as they are, because a graph never
// reuses that slice.
func spoilGraphResponse(r *deadlock.Response) {
	*r = deadlock.Response{Victims: []*lease.ClientInfo{nil}, Summary: deadlock.Summary{Holders: -1}}
}

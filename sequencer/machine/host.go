package machine

import (
	"github.com/leasekeeper/lkactor/clientactor"
	"github.com/leasekeeper/lkactor/deadlock"
	"github.com/leasekeeper/lkactor/lockactor"
)

// This file decides where the actors run. The rules only see the interface Actor, so the same code
// runs on Proto.Actor actors in an engine, and as function calls in tests, restores and inline
// replays.

// These limit the idle actors that are kept for reuse. Lock actors and client actors are counted
// separately. Reuse matters because spawning an actor costs several times as much as an acquire. A
// plain machine keeps more because it does not need to release memory after a burst.
const (
	maxIdleActors      = 1 << 10
	maxIdlePlainActors = 1 << 17
)

// A Host starts the actors of a [Machine].
type Host interface {
	// SpawnLock starts an actor that behaves like a new [lockactor.Actor].
	SpawnLock() Actor
	// SpawnClient starts an actor that behaves like a new [clientactor.Actor].
	SpawnClient() Actor
	// SpawnGraph starts an actor that behaves like a new [deadlock.Actor].
	SpawnGraph() Actor
}

// An Actor is the machine's reference to one of its actors.
type Actor interface {
	// Ask sends a request and waits for its response. It returns an error if the actor responds
	// with one or has failed. The response to a command is valid until the next command to an
	// actor of the same kind.
	Ask(request any) (response any, err error)
	// Stop discards the actor and its state.
	Stop()
}

// MoveTo moves the state of the locks, the clients and the graph to new actors on host.
//
// From then on, any method of the machine may panic with an error if one of those actors fails. The
// machine must not be used after such a panic.
func (m *Machine) MoveTo(host Host) {
	m.stopIdleActors()
	m.host = host
	m.graph.actor.Stop()
	m.graph.actor = host.SpawnGraph()

	for l := range m.locks.all {
		if l.actor == nil {
			continue
		}
		state := m.lockState(l)
		l.actor.Stop()
		l.actor = nil
		must(l, m.loadLock(l, state))
		if l.inGraph {
			m.addToGraph(l)
		}
	}

	for c := range m.clients.all {
		if c.actor == nil {
			continue
		}
		state := clientactor.Load{Session: c.Session, Leases: m.leases(c), Waiting: c.Waiting}
		c.actor.Stop()
		c.actor = nil
		must(c, m.loadClient(c, &state))
	}
}

// Stop stops the machine's actors. Its open snapshots stay readable, because Stop first copies the
// records that they still need. The machine must not be used afterwards.
func (m *Machine) Stop() {
	m.completeSnapshots()
	m.stopIdleActors()
	m.graph.actor.Stop()
	for l := range m.locks.all {
		if l.actor != nil {
			l.actor.Stop()
		}
	}
	for c := range m.clients.all {
		if c.actor != nil {
			c.actor.Stop()
		}
	}
}

func (m *Machine) stopIdleActors() {
	m.idleLockActors.stop()
	m.idleClientActors.stop()
}

// A pool holds idle actors of one kind.
type pool struct {
	actors []Actor
	limit  int
}

// get removes and returns an actor, or calls spawn if there is none.
func (p *pool) get(spawn func() Actor) Actor {
	last := len(p.actors) - 1
	if last < 0 {
		return spawn()
	}
	a := p.actors[last]
	p.actors[last] = nil
	p.actors = p.actors[:last]
	return a
}

// put adds an actor, or stops it if the pool is full.
func (p *pool) put(a Actor) {
	if len(p.actors) >= p.limit {
		a.Stop()
		return
	}
	p.actors = append(p.actors, a)
}

func (p *pool) stop() {
	for _, a := range p.actors {
		a.Stop()
	}
	p.actors = nil
}

// inlineHost runs the same handlers as the Proto.Actor actors, but as function calls. All actors of
// one kind share a response, so an acquire, renew or release of a plain log allocates nothing.
type inlineHost struct {
	lockResponse   lockactor.Response
	clientResponse clientactor.Response
	graphResponse  deadlock.Response
}

func (h *inlineHost) SpawnLock() Actor   { return &inlineLock{host: h} }
func (h *inlineHost) SpawnClient() Actor { return &inlineClient{host: h} }
func (h *inlineHost) SpawnGraph() Actor  { return &inlineGraph{host: h} }

type inlineLock struct {
	host *inlineHost
	lock lockactor.Lock
}

func (a *inlineLock) Ask(request any) (any, error) {
	return a.lock.Handle(request, &a.host.lockResponse)
}
func (a *inlineLock) Stop() {}

type inlineClient struct {
	host  *inlineHost
	state clientactor.ClientState
}

func (a *inlineClient) Ask(request any) (any, error) {
	return a.state.Handle(request, &a.host.clientResponse)
}
func (a *inlineClient) Stop() {}

type inlineGraph struct {
	host  *inlineHost
	graph deadlock.Graph
}

func (a *inlineGraph) Ask(request any) (any, error) {
	return a.graph.Handle(request, &a.host.graphResponse)
}
func (a *inlineGraph) Stop() {}

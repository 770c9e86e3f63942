package sequencer

import (
	"slices"

	"github.com/leasekeeper/lkactor/deadlock"
	"github.com/leasekeeper/lkactor/lockactor"
	"github.com/leasekeeper/lkactor/lockactor/lease"
)

const (
	// A live engine truncates a deadlock's cycle once it reaches maxCycleEdges edges or exceeds
	// maxCycleBytes (A3).
	maxCycleEdges = 16
	maxCycleBytes = 8 << 10
	// maxExplained is the number of victims per acquire that get their own explanation. Each
	// explanation costs a search of the graph. In a live engine that search delays other users, so
	// the lower limit maxLiveExplained applies.
	maxExplained     = 64
	maxLiveExplained = 4
	// manyHolders is the number of holders above which a lock stays in the graph when its queue
	// empties. Otherwise all the holders would have to be sent to the graph again whenever the lock
	// gets its next waiter (S).
	manyHolders = 8
)

// updateGraph forwards a lock's events to the wait-for graph. Only contended locks contribute
// edges, so a lock enters the graph with its first waiter and usually leaves when its queue
// empties.
func (m *Machine) updateGraph(l *lockRecord, events []lease.Event) {
	switch contended := l.NumWaiters() > 0; {
	case !l.inGraph && contended:
		l.inGraph = true
		m.synthetic = m.synthetic[:0]
		for h := range l.Holders() {
			m.synthetic = append(m.synthetic, lease.Event{Type: lease.EventGranted, Lease: h})
		}
		for w := range l.Waiters() {
			m.synthetic = append(m.synthetic, lease.Event{Type: lease.EventQueued, Lease: w})
		}
		m.askGraph(deadlock.Command{Op: deadlock.Update, Lock: l.index, Events: m.synthetic})
	case l.inGraph && !contended && l.NumHolders() <= manyHolders:
		l.inGraph = false
		m.askGraph(deadlock.Command{Op: deadlock.Remove, Lock: l.index})
	case l.inGraph && len(events) > 0:
		m.askGraph(deadlock.Command{Op: deadlock.Update, Lock: l.index, Events: events})
	}
	edges := 0
	if l.inGraph {
		edges = l.NumHolders() + l.NumWaiters()
	}
	m.graphEdges, l.graphEdges = m.graphEdges-l.graphEdges+edges, edges
}

// request forwards an acquire to its lock. If the request is queued, it aborts clients until no
// cycle remains, and returns their names in abort order (D2 to D6).
func (m *Machine) request(c *clientRecord, l *lockRecord, o lease.Options) (victims []string) {
	m.askLock(l, lockactor.Command{Op: lockactor.Acquire, Client: c.id, Options: o})
	var explained *lease.Deadlock
	for search := true; search && c.Waiting() != ""; {
		search = false
		for _, id := range m.askGraph(deadlock.Command{Op: deadlock.FindVictims, Requester: c.id}).Victims {
			victim := m.clients.at(id.Index)
			if m.observed() {
				if len(victims) < maxLiveExplained || m.live == nil && len(victims) < maxExplained {
					explained = m.explain(c.id, id)
				}
				m.emitDeadlock(victim, *explained)
			}
			victims = append(victims, id.Name)
			if search = m.abort(victim); search || c.Waiting() == "" {
				break
			}
		}
	}
	return victims
}

// explain asks the graph why victim was chosen.
func (m *Machine) explain(requester, victim *lease.Client) *lease.Deadlock {
	d := m.askGraph(deadlock.Command{Op: deadlock.Explain, Requester: requester, Victim: victim}).Deadlock
	if m.live == nil {
		return d
	}
	// The session and the event log retain the explanation, so its size must be bounded.
	start := slices.IndexFunc(d.Through, func(w lease.Wait) bool { return w.Waiter == victim })
	var cycle []lease.Wait
	for size := 0; len(cycle) < min(len(d.Through), maxCycleEdges) && size < maxCycleBytes; {
		edge := d.Through[(start+len(cycle))%len(d.Through)]
		cycle = append(cycle, edge)
		size += len(edge.Lock) + sessionSize(edge.Blocker)
	}
	d.Cycle, d.Through = cycle, cycle
	return d
}

// emitDeadlock emits the deadlock event for victim. If d explains an earlier victim, the event is
// marked as Unexplained.
func (m *Machine) emitDeadlock(victim *clientRecord, d lease.Deadlock) {
	if d.Victim.Client != victim.id {
		d.Victim, d.Unexplained = lease.Member{Client: victim.id}, true
	}
	m.emit(&lease.Event{
		Type:   lease.EventDeadlock,
		At:     m.now,
		Lease:  lease.Lease{Lock: victim.Waiting(), Client: victim.id},
		Detail: &lease.EventDetail{Deadlock: &d},
	})
}

// abort withdraws a victim's request. A plain client then loses its leases and its registration
// (D5). A session may still be using its locks, so its leases are only revoked (N8). abort reports
// whether a waiter joined a lock's existing holders as a result. If so, the caller must search for
// the remaining victims again.
func (m *Machine) abort(victim *clientRecord) (joined bool) {
	const cause = lease.CauseDeadlockVictim
	joined = m.withdraw(victim, cause)
	if m.live != nil {
		m.revokeAll(victim, cause)
		return joined
	}
	for _, held := range victim.Leases() {
		reply := m.changeLease(victim, held.Lock, lockactor.Command{Op: lockactor.Release, Cause: cause})
		joined = joined || reply.Joined
	}
	m.emitClientEvent(lease.EventClientEnded, cause, victim)
	m.clients.remove(victim.id.Name, victim.id.Index)
	return joined
}

// withdraw removes the queued request of c, if any, and advances that queue. It reports whether a
// waiter joined existing holders as a result.
func (m *Machine) withdraw(c *clientRecord, cause lease.Cause) (joined bool) {
	if c.Waiting() == "" {
		return false
	}
	return m.changeLease(c, c.Waiting(), lockactor.Command{Op: lockactor.Release, Cause: cause}).Joined
}

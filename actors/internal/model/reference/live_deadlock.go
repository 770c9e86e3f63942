package reference

import (
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// This file models deadlocks between sessions. A cycle through a semaphore may be harmless, because
// its waiter does not need every holder to leave. Only the cycles among stuck sessions count: those
// that would wait forever without an abort (N11).

// Limits on AcquireResponse.cycle.
const (
	maxCycleEdges = 16
	maxCycles     = 4 // each time that a request is queued, and for each resize
)

// A Deadlock is the wait-for graph of the stuck sessions at the moment a victim was chosen.
type Deadlock struct {
	// ClosedBy is the event of the resize that caused the deadlock, or nil (N16).
	ClosedBy *pb.Event
	// GrantsBefore is the number of grants that precede the abort in its command.
	GrantsBefore int

	victim   string
	edges    []edge
	hasCycle bool // the victim is one of the first maxCycles of its search
}

type edge struct {
	waiter, blocker *claim
	token           int64  // the blocker's token at the time
	stuckHolders    uint32 // as in pb.WaitEdge
}

// waitFor returns the edges between the given queued requests that count in a live engine: those
// from each waiter to every holder of its lock (D1, N8).
func (m *Live) waitFor(waiters []*claim) (edges []edge) {
	for _, waiter := range waiters {
		blockers := m.holdersAmong(waiters, waiter.lock)
		for _, blocker := range blockers {
			e := edge{waiter: waiter, blocker: blocker, token: blocker.token}
			if m.need(waiter) > 1 {
				e.stuckHolders = uint32(len(blockers))
			}
			edges = append(edges, e)
		}
	}
	return edges
}

// onCycle returns the IDs of the sessions that are reachable from id and can also reach it (D3).
func onCycle(edges []edge, id string) map[string]bool {
	forward := map[string][]string{}
	backward := map[string][]string{}
	for _, e := range edges {
		from := e.waiter.session.info.Id
		to := e.blocker.session.info.Id
		forward[from] = append(forward[from], to)
		backward[to] = append(backward[to], from)
	}
	members := map[string]bool{}
	ancestors := reachable(backward, id)
	for descendant := range reachable(forward, id) {
		if ancestors[descendant] {
			members[descendant] = true
		}
	}
	return members
}

// resolveDeadlocks aborts victims until no cycle of stuck sessions passes through requester (D3,
// D4, D6, N8, N11).
func (m *Live) resolveDeadlocks(requester *session) {
	for n := 1; ; n++ {
		edges := m.waitFor(m.stuck())
		members := onCycle(edges, requester.info.Id)
		spared := len(onCycle(m.waitFor(m.queue), requester.info.Id)) - len(members)
		m.note("N11 cycle stays", len(members) == 0 && spared > 0)
		m.note("N11 deadlock beside a harmless cycle", len(members) > 0 && spared > 0)
		if len(members) == 0 {
			return
		}

		victim := m.youngest(members)
		m.note("N8 victim is the requester", victim == requester)
		m.note("N8 younger bystander is spared", m.hasYoungerAhead(victim))
		m.note("N8 victim waits for a semaphore", victim.queued.limit > 0)
		m.note("N11 victim needs only some holders", m.need(victim.queued) > 1)
		m.note("N15 deadlock during "+m.activity, requester.last.isSet())
		m.note("N8 several victims", n == 2)
		m.note("N8 more than 4 victims", n > maxCycles)

		needs := map[string]uint32{}
		for id := range members {
			needs[id] = m.need(m.session(id).queued)
		}
		m.abortVictim(victim, &Deadlock{edges: edges, hasCycle: n <= maxCycles})

		for id := range members {
			s := m.session(id)
			m.note("N11 abort raises a need", s.waiting() && m.need(s.queued) > needs[id])
			granted := s.last.status == pb.AcquireStatus_ACQUIRE_STATUS_GRANTED
			m.note("N8 abort grants another candidate", s != requester && granted)
		}
	}
}

// youngest returns the youngest of the sessions with the given IDs (D4).
func (m *Live) youngest(ids map[string]bool) *session {
	candidates := filter(m.sessions, func(s *session) bool { return ids[s.info.Id] })
	return candidates[len(candidates)-1]
}

// abortVictim records s as the victim of d, and aborts it (N8).
func (m *Live) abortVictim(s *session, d *Deadlock) {
	d.victim = s.info.Id
	d.GrantsBefore = len(m.Granted)
	s.last.deadlock = d
	m.Deadlocks = append(m.Deadlocks, d)
	m.abort(s, pb.AcquireStatus_ACQUIRE_STATUS_DEADLOCK)
}

// hasYoungerAhead reports whether a session that is younger than s is queued ahead of it.
func (m *Live) hasYoungerAhead(s *session) bool {
	for _, waiter := range onLock(m.queue, s.queued.lock) {
		if waiter.session == s {
			break
		}
		if waiter.session.info.Age > s.info.Age {
			return true
		}
	}
	return false
}

// CheckCycle returns an error unless cycle is a valid AcquireResponse.cycle for the session's last
// acquire. The engine may report any cycle that passed through the victim when it was chosen.
func (m *Live) CheckCycle(sessionID string, cycle []*pb.WaitEdge) error {
	s := m.session(sessionID)
	if s == nil || s.last.deadlock == nil {
		return fmt.Errorf("session %s is not a deadlock victim", sessionID)
	}
	return m.CheckVictim(s.last.deadlock, sessionID, cycle)
}

// CheckVictim returns an error unless the session is the victim of d, and cycle is valid for it.
// The session may have ended since, because an expiry can cause a deadlock (N15).
func (m *Live) CheckVictim(d *Deadlock, sessionID string, cycle []*pb.WaitEdge) error {
	if sessionID != d.victim {
		return fmt.Errorf("the victim is %s, want %s", sessionID, d.victim)
	}
	if !d.hasCycle {
		if len(cycle) > 0 {
			return fmt.Errorf("a victim after the first %d has a cycle: %v", maxCycles, cycle)
		}
		return nil
	}
	if len(cycle) == 0 || len(cycle) > maxCycleEdges {
		return fmt.Errorf("cycle has %d edges, want 1 to %d", len(cycle), maxCycleEdges)
	}

	at := d.victim
	visited := map[string]bool{}
	for i, e := range cycle {
		extendsPath := e.Waiter.GetId() == at && !visited[at]
		if !extendsPath || !d.contains(e) {
			return fmt.Errorf("edge %d does not continue a simple path from %s: %v", i, d.victim, cycle)
		}
		visited[at] = true
		at = e.Blocker.Id
	}

	members := onCycle(d.edges, d.victim)
	canContinue := members[at] && !visited[at]
	truncated := len(cycle) == maxCycleEdges && canContinue
	m.note("N8 cycle is truncated", truncated)
	if at != d.victim && !truncated {
		return fmt.Errorf("cycle does not return to %s: %v", d.victim, cycle)
	}
	return nil
}

func (d *Deadlock) contains(want *pb.WaitEdge) bool {
	for _, e := range d.edges {
		waiter := e.waiter.session.info
		blocker := e.blocker.session.info
		if waiter.Id == want.Waiter.GetId() && blocker.Id == want.Blocker.GetId() {
			return proto.Equal(want, &pb.WaitEdge{
				Waiter:       waiter,
				Lock:         e.waiter.lock,
				Blocker:      blocker,
				Token:        e.token,
				StuckHolders: e.stuckHolders,
			})
		}
	}
	return false
}

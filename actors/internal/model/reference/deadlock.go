package reference

// This file models deadlocks in a plain log, where every cycle is a deadlock.

// resolve breaks every cycle through a newly queued requester and returns the victims in abort
// order (D3 to D6).
func (s *Service) resolve(requester string) (victims []string) {
	for {
		victim, found := s.youngestOnCycle(requester)
		if !found {
			return victims
		}
		s.abort(victim)
		victims = append(victims, victim)
		if victim == requester {
			return victims // D6
		}
	}
}

// abort withdraws the victim's request, releases its leases in name order and unregisters it (D5).
func (s *Service) abort(victim string) {
	if i := s.request(victim); i >= 0 {
		s.endRequest(i)
	}
	for _, lock := range s.locksOf(victim) {
		s.endLease(s.lease(victim, lock))
	}
	delete(s.ages, victim)
}

// youngestOnCycle returns the client with the largest age on any cycle through requester (D3, D4).
func (s *Service) youngestOnCycle(requester string) (youngest string, found bool) {
	edges := s.waitFor()
	for client := range reachable(edges, requester) {
		leadsBack := reachable(edges, client)[requester]
		if !leadsBack {
			continue
		}
		// Ages differ, so map order does not matter.
		if !found || s.ages[client] > s.ages[youngest] {
			youngest = client
			found = true
		}
	}
	return youngest, found
}

// waitFor builds the wait-for graph. Each waiter has an edge to every holder of its lock and to
// every waiter ahead of it (D1).
func (s *Service) waitFor() map[string][]string {
	edges := map[string][]string{}
	for i, waiting := range s.queue {
		for _, l := range s.leases {
			if l.lock == waiting.lock {
				edges[waiting.client] = append(edges[waiting.client], l.client)
			}
		}
		for _, ahead := range s.queue[:i] {
			if ahead.lock == waiting.lock {
				edges[waiting.client] = append(edges[waiting.client], ahead.client)
			}
		}
	}
	return edges
}

// reachable returns the nodes that can be reached from a node by one or more edges.
func reachable(edges map[string][]string, from string) map[string]bool {
	seen := map[string]bool{}
	var visit func(client string)
	visit = func(client string) {
		for _, next := range edges[client] {
			if !seen[next] {
				seen[next] = true
				visit(next)
			}
		}
	}
	visit(from)
	return seen
}

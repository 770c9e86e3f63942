package deadlock

import (
	"cmp"
	"slices"

	"github.com/leasekeeper/lkactor/lockactor/lease"
)

// A stuckSet holds the waiters of a subgraph that will wait forever unless one of them is aborted.
//
// With exclusive locks alone, those are the ones that lead to a cycle. But the waiter of a
// semaphore needs only some holders to leave, so a cycle through one can be harmless. Here P has
// two slots:
//
//	c ─▶ P ─┬─▶ a ─▶ T ─▶ c       session ─▶ lock: waits for
//	        └─▶ b                 lock ─▶ session: is held by
//
// b is running, so c will get its slot, finish, and leave T to a. Aborting on every cycle would be
// simpler, but a full pool has such cycles all the time, and its jobs would be restarted for
// nothing. Aborting only when every holder waits would miss the waiter that needs several of them
// to leave, because its limit is lower than theirs.
//
// So the search uses each waiter's need, which the rules call its threshold. It is 2 for c and 1
// for a. The set starts with all waiters, here a and c. A waiter is removed if its lock has fewer
// holders in the set than its need. P has one, so c goes. That leaves T with none, so a goes too.
// If b waited for T as well, P would have two holders in the set, and all three would remain. What
// remains is the largest set in which every need is met (N11).
//
// No session is stuck between operations. A new request or a new size changes the needs in only one
// queue, so each session that it makes stuck has a path to that lock within the set. A member is
// therefore on a cycle through the lock if and only if the lock has a path to it.
type stuckSet struct {
	*subgraph
	has     []bool   // by waiter
	needs   []uint32 // by waiter
	holders []uint32 // by lock: the number of its holders in the set
	// unsatisfied lists, by lock, the waiters whose need its holders in the set still meet. The
	// highest need comes first, because that waiter is the first to get the lock.
	unsatisfied [][]int
	visits      *uint64
}

// findStuck returns the stuck set of the locks that the current search has reached. It starts with
// all waiters, and removes those that can finish.
func (g *Graph) findStuck() *stuckSet {
	sub := g.copyReached()
	s := &stuckSet{
		subgraph:    sub,
		has:         make([]bool, len(sub.waiters)),
		needs:       make([]uint32, len(sub.waiters)),
		holders:     make([]uint32, len(sub.locks)),
		unsatisfied: make([][]int, len(sub.locks)),
		visits:      &g.summary.Visits,
	}
	for w := range s.waiters {
		s.has[w] = true
		s.needs[w] = s.waiters[w].node.need()
	}

	var free []int
	for l, lock := range s.locks {
		slices.SortFunc(lock.waiters, func(a, b int) int { return cmp.Compare(s.needs[b], s.needs[a]) })
		s.holders[l] = uint32(len(lock.holders))
		s.unsatisfied[l] = lock.waiters
		free = s.appendSatisfied(free, l)
	}
	s.remove(free)
	return s
}

// contains reports whether c is stuck. The current search must have reached a lock that c holds.
func (s *stuckSet) contains(c *clientNode) bool { return c.waitsFor != nil && s.has[c.subIndex] }

// appendSatisfied appends the waiters of lock l whose need exceeds its holders in the set. It
// returns each waiter only once.
func (s *stuckSet) appendSatisfied(free []int, l int) []int {
	waiters := s.unsatisfied[l]
	for len(waiters) > 0 && s.needs[waiters[0]] > s.holders[l] {
		free = append(free, waiters[0])
		waiters = waiters[1:]
	}
	s.unsatisfied[l] = waiters
	return free
}

// remove removes the given waiters from the set, and all others that can finish once they have. It
// returns the waiters that it has removed, beginning with the given ones.
func (s *stuckSet) remove(pending []int) (removed []int) {
	for ; len(pending) > 0; pending = pending[1:] {
		w := pending[0]
		if !s.has[w] {
			continue
		}
		s.has[w] = false
		removed = append(removed, w)
		for _, l := range s.waiters[w].holds {
			*s.visits++
			s.holders[l]--
			pending = s.appendSatisfied(pending, l)
		}
	}
	return removed
}

// victims returns the sessions to abort after a need in the queue of l has changed, youngest first.
// It assumes that no abort raises a need.
//
// The rules abort the youngest member that l has a path to, and then search again, which is
// quadratic if there are many victims (D3 to D6). Two passes give the same result:
//
//  1. Remove the youngest member, with all that can finish as a result, and repeat that until the
//     set is empty. Each such step is a round. It does no harm to remove a member that l has no path
//     to, because no member that l has a path to depends on it.
//  2. Put the rounds back, last first, and extend the paths from l after each. The youngest member
//     of a round is a victim if l has a path to it by then.
//
// Each pass examines a holder at most once, so the cost is linear.
func (s *stuckSet) victims(l *lockNode) []*lease.ClientInfo {
	var members []int
	for w := range s.waiters {
		if s.has[w] {
			members = append(members, w)
		}
	}
	slices.SortFunc(members, func(a, b int) int {
		return cmp.Compare(s.waiters[b].node.age, s.waiters[a].node.age)
	})

	var rounds [][]int
	for _, w := range members {
		if s.has[w] {
			rounds = append(rounds, s.remove([]int{w}))
		}
	}

	var victims []*lease.ClientInfo
	hasPath := make([]bool, len(s.waiters)) // a path through the set ends at this waiter
	for _, holder := range s.locks[l.subIndex].holders {
		*s.visits++
		hasPath[holder] = true
	}
	followed := make([]bool, len(s.locks))
	followed[l.subIndex] = true
	for _, round := range slices.Backward(rounds) {
		for _, w := range round {
			s.has[w] = true
		}
		s.extendPaths(round, hasPath, followed)
		if youngest := round[0]; hasPath[youngest] {
			victims = append(victims, s.waiters[youngest].node.client)
		}
	}
	slices.Reverse(victims)
	return victims
}

// extendPaths continues the paths that end at the given waiters, through the members of the set.
func (s *stuckSet) extendPaths(from []int, hasPath, followed []bool) {
	for pending := slices.Clone(from); len(pending) > 0; pending = pending[1:] {
		w := pending[0]
		l := s.waiters[w].awaits
		if !s.has[w] || !hasPath[w] || followed[l] {
			continue
		}
		followed[l] = true
		for _, holder := range s.locks[l].holders {
			*s.visits++
			hasPath[holder] = true
			pending = append(pending, holder)
		}
	}
}

// hasDeadlock reports whether any client in the graph is stuck.
func (g *Graph) hasDeadlock() bool { return g.reachesStuck(g.locks...) }

func (g *Graph) placeCausesDeadlock(waiter *lease.ClientInfo) (bool, error) {
	c, err := g.waiter(waiter)
	if err != nil {
		return false, err
	}
	// No session was stuck before, so the holders of this lock are among any that are now.
	return c.lowersNeed() && g.reachesStuck(c.waitsFor), nil
}

// reachesStuck reports whether a stuck client is reachable from one of the locks.
func (g *Graph) reachesStuck(locks ...*lockNode) bool {
	g.searchFrom(nil, locks...)
	return slices.Contains(g.findStuck().has, true)
}

package deadlock

import (
	"slices"

	"github.com/leasekeeper/lkactor/lockactor/lease"
)

// findCircular returns the circular holders of the locks that are reachable from the given ones. A
// cycle through a circular holder is not a deadlock and stays in the graph, so code that follows
// waits must know where to stop.
//
// Within each group of locks that wait for each other, it works out the order in which their queues
// can move. A queue moves in the first step if the holders that wait within the group are too few
// to keep its first waiter waiting. It moves in a later step if they are too few after discounting
// the holders whose own queues have moved. A holder is circular if it still waits within the group
// when the queue moves. In this example, P is a semaphore of 2 and T is exclusive:
//
//	1 ─▶ P ─┬─▶ 2 ─▶ T ─▶ 1       client ─▶ lock: waits for
//	        └─▶ 3                 lock ─▶ client: is held by
//
// P and T form a group. P's queue moves first, without 2, which is therefore circular. T's queue
// moves next, and depends on 1.
func (g *Graph) findCircular(req *FindCircular) Circular {
	var start []*lockNode
	for _, lock := range req.Locks {
		start = append(start, g.lock(lock))
	}
	g.searchFrom(nil, start...)
	s := g.copyReached()
	group := s.groups()
	step := s.stepsOfQueues(group)

	circular := make(Circular)
	for _, w := range s.waiters {
		for _, l := range w.holds {
			if group[l] != group[w.awaits] || step[w.awaits] < step[l] {
				continue
			}
			name := s.locks[l].node.name
			if circular[name] == nil {
				circular[name] = make(map[*lease.ClientInfo]bool)
			}
			circular[name][w.node.client] = true
		}
	}
	return circular
}

// groups returns a number for each lock that is equal if two locks have paths to each other. This
// is the second half of Kosaraju's algorithm; the locks are already in postorder.
func (s *subgraph) groups() []int {
	group := make([]int, len(s.locks)) // 0 until it is known
	for first := range slices.Backward(s.locks) {
		for pending := []int{first}; len(pending) > 0; pending = pending[1:] {
			l := pending[0]
			if group[l] != 0 {
				continue
			}
			group[l] = first + 1
			for _, w := range s.locks[l].waiters {
				pending = append(pending, s.waiters[w].holds...)
			}
		}
	}
	return group
}

// stepsOfQueues returns the step, from 1, in which each lock's queue can move.
func (s *subgraph) stepsOfQueues(group []int) []int {
	// blocking counts the holders of each lock that wait within its group, in a queue that has not
	// moved.
	blocking := make([]uint32, len(s.locks))
	for _, w := range s.waiters {
		for _, l := range w.holds {
			if group[l] == group[w.awaits] {
				blocking[l]++
			}
		}
	}

	step := make([]int, len(s.locks))
	var moved []int // in the order of their steps
	moveIfPossible := func(l, inStep int) {
		first := s.locks[l].node.queue.First()
		canMove := first == nil || blocking[l] < first.need()
		if canMove && step[l] == 0 {
			step[l] = inStep
			moved = append(moved, l)
		}
	}
	for l := range s.locks {
		moveIfPossible(l, 1)
	}
	for ; len(moved) > 0; moved = moved[1:] {
		awaited := moved[0]
		for _, w := range s.locks[awaited].waiters {
			for _, l := range s.waiters[w].holds {
				if group[l] == group[awaited] {
					blocking[l]--
					moveIfPossible(l, step[awaited]+1)
				}
			}
		}
	}
	return step
}

package deadlock

// A subgraph is a copy of some locks and of their holders that are waiting. Unlike the graph, its
// edges can be followed in both directions, which the searches of stuck.go and circular.go need:
// when a waiter can finish, they go on to the waiters of the locks that it holds. Locks and waiters
// refer to each other by their indexes.
type subgraph struct {
	locks   []subLock
	waiters []subWaiter
}

type subLock struct {
	node    *lockNode
	holders []int // only those that are waiting
	waiters []int // only those that hold a lock of the subgraph
}

type subWaiter struct {
	node   *clientNode
	awaits int
	holds  []int
}

// copyReached returns the subgraph of the locks that the current search has reached, in postorder.
func (g *Graph) copyReached() *subgraph {
	s := &subgraph{locks: make([]subLock, len(g.finished))}
	for i, l := range g.finished {
		l.subIndex = i
		s.locks[i].node = l
	}
	for i, l := range g.finished {
		for j := range l.holders.Len() {
			g.summary.Visits++
			c := l.holders.At(j).clientNode
			if c.waitsFor == nil {
				continue
			}
			if marks := g.marks(c); !marks.copied {
				marks.copied = true
				marks.subIndex = s.addWaiter(c)
			}
			s.locks[i].holders = append(s.locks[i].holders, c.subIndex)
			s.waiters[c.subIndex].holds = append(s.waiters[c.subIndex].holds, i)
		}
	}
	return s
}

// addWaiter adds c to the subgraph and to the lock that it awaits, and returns its index.
func (s *subgraph) addWaiter(c *clientNode) int {
	w := len(s.waiters)
	awaits := c.waitsFor.subIndex
	s.waiters = append(s.waiters, subWaiter{node: c, awaits: awaits})
	s.locks[awaits].waiters = append(s.locks[awaits].waiters, w)
	return w
}

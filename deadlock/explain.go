package deadlock

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/leasekeeper/lkactor/lockactor/lease"
)

// maxMembers is the maximum length of [lease.Deadlock.Members].
const maxMembers = 100

// explain describes the cycles through the requester. The result depends only on the holders and
// queues, not on the order in which the graph learned about them.
func (g *Graph) explain(req *Explain) (*lease.Deadlock, error) {
	requester, err := g.waiter(req.Requester)
	if err != nil {
		return nil, err
	}
	victim, err := g.waiter(req.Victim)
	if err != nil {
		return nil, err
	}

	g.findPathsTo(requester, req.HoldersOnly)
	members := g.cycleMembers(requester)
	if !slices.Contains(members, req.Victim) {
		return nil, fmt.Errorf("deadlock: client %q is not on a cycle through %q", req.Victim.Name, req.Requester.Name)
	}

	omitted := max(len(members)-maxMembers, 0)
	d := &lease.Deadlock{
		Requester: requester.client,
		Lock:      requester.waitsFor.name,
		Victim:    victim.client,
		Through:   g.shortestPath(requester, requester),
		Count:     len(members),
		Members:   slices.Clone(members[omitted:]),
	}
	includesVictim := slices.ContainsFunc(d.Through, func(w lease.Wait) bool {
		return w.Waiter == req.Victim
	})
	if !includesVictim {
		d.Through = append(g.shortestPath(requester, victim), g.shortestPath(victim, requester)...)
	}
	return d, nil
}

// An edge is one step of a breadth-first search.
type edge struct {
	from     *clientNode
	to       blocker
	previous int // the index of the edge that led to from, or -1
}

// shortestPath returns a shortest path of at least one edge, which is a cycle if from equals to.
// Both clients must be on a cycle through the requester of the current search.
func (g *Graph) shortestPath(from, to *clientNode) []lease.Wait {
	edges := g.walk(from, to)
	var path []lease.Wait
	// The path ends with the last edge, and each edge names its predecessor, so go backward.
	for i := len(edges) - 1; i >= 0; i = edges[i].previous {
		e := edges[i]
		path = append(path, lease.Wait{
			Waiter:  e.from.client,
			Lock:    e.from.waitsFor.name,
			Blocker: e.to.client,
			Mode:    e.to.mode,
			Token:   e.to.token,
		})
	}
	slices.Reverse(path)
	return path
}

// walk searches breadth first from start and returns the edges it follows, all of which lie on
// cycles. If target is not nil, walk stops after the first edge to target. It follows the edges to
// a lock's holders only once.
func (g *Graph) walk(start, target *clientNode) []edge {
	type item struct {
		client *clientNode
		edge   int
	}
	var edges []edge
	expanded := make(map[*lockNode]bool)
	seen := map[*clientNode]bool{start: true}
	for queue := []item{{start, -1}}; len(queue) > 0; queue = queue[1:] {
		c := queue[0].client
		var blockers []blocker
		if l := c.waitsFor; !expanded[l] {
			expanded[l] = true
			for i := range l.holders.Len() {
				blockers = append(blockers, *l.holders.At(i))
			}
			// The order of the map depends on its history, which must not affect the result.
			slices.SortFunc(blockers, func(a, b blocker) int { return cmp.Compare(a.token, b.token) })
		}
		if !g.holdersOnly {
			for a := c.ahead; a != nil && !seen[a]; a = a.ahead {
				blockers = append(blockers, blocker{clientNode: a, mode: a.mode})
			}
		}
		g.visits += uint64(len(blockers))

		for _, b := range blockers {
			if !b.onCycle() {
				continue
			}
			edges = append(edges, edge{from: c, to: b, previous: queue[0].edge})
			if b.clientNode == target {
				return edges
			}
			if !seen[b.clientNode] {
				seen[b.clientNode] = true
				queue = append(queue, item{b.clientNode, len(edges) - 1})
			}
		}
	}
	return edges
}

// cycleMembers returns the clients on cycles through r, oldest first.
func (g *Graph) cycleMembers(r *clientNode) []*lease.ClientInfo {
	var members []*lease.ClientInfo
	for _, e := range g.walk(r, nil) {
		members = append(members, e.to.client)
	}
	slices.SortFunc(members, func(a, b *lease.ClientInfo) int { return cmp.Compare(a.Age, b.Age) })
	return slices.Compact(members)
}

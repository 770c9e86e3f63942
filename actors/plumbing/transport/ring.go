package transport

import (
	"cmp"
	"slices"

	"github.com/leasekeeper/lkactor/actors/internal/resolve"
)

// This file builds a network's ring of routes from the configured addresses.
//
// A DNS name counts as one endpoint for each of its servers. Dialing its addresses in order would
// not do, because a frozen member still accepts connections.

const (
	// minRoutes is the least number of routes. An address may be that of a load balancer, which can
	// connect each route to a different member.
	minRoutes = 4
	// maxServersPerName limits the endpoints that one DNS name adds.
	maxServersPerName = 9
	// serverNumbers is the range of a client's first server number. It is a multiple of every count
	// up to maxServersPerName, so that a fleet spreads evenly.
	serverNumbers = 2520
)

// An endpoint is one of the servers behind an entry of Config.Endpoints. It has a number instead of
// an IP address, so that it stays valid when members move, and can be dialed before the first
// lookup has finished.
type endpoint struct {
	address string // "host:port"
	server  int    // see resolve.Dialer.DialServer
}

// listEndpoints returns the known endpoints: one server of each address, then a second of each
// address that has two, and so on. The servers of an address are numbered from first.
func listEndpoints(addresses []string, first int, resolver *resolve.Dialer) []endpoint {
	var endpoints []endpoint
	for _, address := range addresses {
		for i := range min(resolver.Servers(address), maxServersPerName) {
			endpoints = append(endpoints, endpoint{address, first + i})
		}
	}
	slices.SortStableFunc(endpoints, func(a, b endpoint) int { return cmp.Compare(a.server, b.server) })
	return endpoints
}

func newRoute(e endpoint) *route {
	return &route{endpoint: e, probing: make(chan struct{}, 1), keepAliveProbing: make(chan struct{}, 1)}
}

// currentEndpoints returns the endpoints according to the latest lookups.
func (n *network) currentEndpoints() []endpoint {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.updateRing()
	return n.endpoints
}

// updateRing rebuilds the ring if a name has gained or lost servers. The caller must hold mu.
func (n *network) updateRing() {
	// Numbering from the current route keeps that route in the ring.
	endpoints := listEndpoints(n.addresses, n.current.endpoint.server, n.resolver)
	if slices.EqualFunc(endpoints, n.endpoints, func(a, b endpoint) bool { return a.address == b.address }) {
		return
	}
	unused := slices.DeleteFunc(n.routes, func(r *route) bool { return r == n.current })
	unused = slices.Insert(unused, 0, n.current)

	n.ringVersion++
	n.endpoints = endpoints
	n.routes = make([]*route, max(2*len(endpoints), minRoutes))
	for i := range n.routes {
		e := endpoints[i%len(endpoints)]
		if j := slices.IndexFunc(unused, func(r *route) bool { return r.endpoint == e }); j >= 0 {
			n.routes[i] = unused[j]
			unused = slices.Delete(unused, j, j+1)
		} else {
			n.routes[i] = newRoute(e)
		}
	}
	for _, r := range unused {
		r.discard(errReplaced)
	}
}

package transport

import (
	"context"
	"slices"
	"time"

	"github.com/leasekeeper/lkactor/actors/internal/timing"
)

// A race chooses the routes for the attempts of one call. The call's mutex guards the race.
//
// A client cannot tell a frozen member, a dropped connection and a busy cluster apart: all are
// silent. So it does not try to. It sends the request itself on more and more routes, and the first
// response wins. With three members, of which A is the current one:
//
//	A   ────────────────────────────────────────────────────────x canceled
//	B   ├── retry interval ──┼──────────────────────────────────x canceled
//	A'                       ├─ t ─┼────────────────────────────x canceled
//	C                              ├─── 2t ───┼─────────────────▶ response
//
// The first attempt takes the current route, and is usually the only one. If an attempt fails, the
// next takes the next route, unless the member is just overloaded; see Call.retryLater. If an
// attempt is only slow, it keeps running beside the next, because the whole cluster may be slow,
// and the oldest attempt is then the closest to a response. New connections add to the load of a
// slow cluster, so the intervals double.
//
// t is the time that a healthy member needs on a new route, usually the network's connectTime. A'
// is a new connection to A. It comes early because A is the only member that is known to be
// reachable, and a firewall may just have dropped its connection.
//
// C now becomes the current route, and the other calls that wait on A move there. That does not
// happen if A has responded to another call since the attempt on C began, because A then works, or
// if C has only responded that it is overloaded.
//
// The service may receive every copy, so only idempotent requests are raced; see verifiedConn for
// the others. Each response comes with the send time of its own attempt, so a lease's deadline is
// safe whichever attempt wins.
//
// The alternative is to search for a working member with probes, and to send requests only there.
// But a keepalive would then wait for the probe before its own round trip, which a distant client
// can least afford. Dialing all members at once would be fastest for one client, but a whole fleet
// would do so whenever the cluster is slow, and slow it down further.
type race struct {
	network     *network
	step        time.Duration
	abandoned   int    // the network's, when the race began
	origin      *route // the current route, as the race last saw it
	ringVersion int    // likewise
	position    int    // of the next route in the order from origin
	repeat      bool   // the next attempt takes the same route as the latest
	latest      *route
	running     []*route           // of each attempt in progress
	first       [1]*route          // backs running, so that the common case allocates nothing
	failures    map[endpoint]error // nil until there is one
}

func (n *network) newRace() *race {
	n.mu.Lock()
	defer n.mu.Unlock()
	r := &race{network: n, step: n.connectTime(), abandoned: n.abandoned}
	r.running = r.first[:0]
	return r
}

// minority returns how many members of the cluster can fail, but at least 1. The caller must hold
// mu.
func (n *network) minority() int { return max(1, (len(n.endpoints)-1)/2) }

// routeAt returns the route at a position in the order of a race. That is the order of the ring,
// except that the second route to origin's endpoint (A' in the diagram) comes early: right after
// origin and as many other members as may fail at once.
func (n *network) routeAt(origin *route, position int) *route {
	offset := position % len(n.routes)
	second := len(n.endpoints)
	early := min(n.minority()+1, second)
	switch {
	case offset == early:
		offset = second
	case offset > early && offset <= second:
		offset--
	}
	return n.routes[(slices.Index(n.routes, origin)+offset)%len(n.routes)]
}

// next returns the route for the next attempt, and how long to wait for an answer before another
// route is added. retryAfter is that time for an attempt that runs alone.
func (r *race) next(retryAfter time.Duration) (*route, time.Duration) {
	n := r.network
	n.mu.Lock()
	defer n.mu.Unlock()
	isFirst := r.origin == nil
	if !isFirst || r.abandoned > 0 { // otherwise, only the current route matters
		n.updateRing()
	}
	if n.current != r.origin || n.ringVersion != r.ringVersion {
		r.ringVersion = n.ringVersion
		r.origin = n.current
		r.position = 0
		r.repeat = false
	}
	if !r.repeat {
		n.silent = n.silent || slices.Contains(r.running, r.latest)
		r.latest = r.advance()
	}
	r.repeat = false
	r.running = append(r.running, r.latest)
	others := r.busyRoutes() - 1

	// An earlier race may have left a connection on A', which the firewall has dropped as well.
	if others > 1 && r.latest.endpoint == r.origin.endpoint && r.latest.conn != nil {
		r.latest.conn.http.CloseIdleConnections()
	}

	// Callers whose timeouts are shorter than the retry interval would never leave a silent route.
	// Once one has given up, each race begins with a second route, and each time with another.
	if isFirst && r.abandoned > 0 {
		r.position = 1 + (r.abandoned-1)%(len(n.routes)-1)
		return r.latest, 0
	}
	switch {
	case others == 0:
		return r.latest, retryAfter
	case others < n.minority():
		// In a larger cluster, several members can fail together. One more than those must be tried.
		return r.latest, 0
	default:
		return r.latest, min(r.step<<min(others-n.minority(), maxDoublings), attemptTimeout)
	}
}

// advance returns the next route that has no running attempt. If all have one, it discards the next
// one that is not current, because only a new connection may get past a load balancer's bad member.
// The caller must hold the network's mutex.
func (r *race) advance() *route {
	for {
		next := r.network.routeAt(r.origin, r.position)
		r.position++
		if !slices.Contains(r.running, next) {
			return next
		}
		if r.busyRoutes() >= len(r.network.routes) && next != r.origin {
			next.discard(errReplaced)
			return next
		}
	}
}

// busyRoutes returns how many routes have a running attempt.
func (r *race) busyRoutes() (count int) {
	for i, route := range r.running {
		if !slices.Contains(r.running[:i], route) {
			count++
		}
	}
	return count
}

// finish records the result of an attempt.
func (r *race) finish(used *route, err error) {
	i := slices.Index(r.running, used)
	r.running = slices.Delete(r.running, i, i+1)
	if err == nil {
		return // the call is over
	}
	if r.failures == nil {
		r.failures = make(map[endpoint]error)
	}
	r.failures[used.endpoint] = err
}

// triedAll reports whether every endpoint has had an attempt.
func (r *race) triedAll() bool {
	untried := func(e endpoint) bool {
		for _, route := range r.running {
			if route.endpoint == e {
				return false
			}
		}
		return r.failures[e] == nil
	}
	return !slices.ContainsFunc(r.network.currentEndpoints(), untried)
}

// mostReject reports whether most endpoints have rejected the client. One member with a bad
// certificate or an outdated auth file is no reason to fail.
func mostReject(endpoints []endpoint, failures map[endpoint]error) bool {
	rejections := 0
	for _, e := range endpoints {
		if isClientRejected(failures[e]) {
			rejections++
		}
	}
	return rejections > len(endpoints)/2
}

// verifiedConn returns a conn for a request that cannot be repeated, and so cannot be raced. If the
// current one has not answered within maxSilence, it races a probe first.
func (c *Client) verifiedConn(ctx context.Context) (*conn, error) {
	n := c.network
	select {
	case n.verifying <- struct{}{}:
		defer func() { <-n.verifying }()
	case <-ctx.Done():
		return nil, timing.ContextError(ctx)
	}
	for {
		if conn := n.verified(); conn != nil {
			return conn, nil
		}
		// The probe waits longer than a healthy member needs. A fleet that starts at once would
		// otherwise slow the service down further with twice as many connections.
		probe := c.NewCall(c.ctx, probeRequest, MaxRetryAfter)
		probe.rejectionGrace = 0
		_, err := probe.Run(ctx)
		// Any other rejection shows that the member works, for example that of a missing permission.
		if err != nil && (probe.err == nil || needsFailover(probe.err)) {
			return nil, err
		}
	}
}

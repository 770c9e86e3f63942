package client

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"time"

	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// When a cluster is slow, every client of a fleet searches at the same time, and new connections
// are what the members can least afford. So the delays grow while a search goes on.
const (
	// headStart is the longest time for which the first route is probed alone.
	headStart = 800 * time.Millisecond
	// The later routes each get up to laterHeadStart, because a second silent member suggests that
	// the whole cluster is slow.
	laterHeadStart = 3 * time.Second
	// A probe is given up after probeTimeout, which grows up to connectTimeout. A busy member accepts
	// connections in order, so a new one would only be served later.
	probeTimeout = 10 * time.Second
	// balancedProbeTimeout applies instead if a new connection may reach another member. It exceeds
	// the time for which a member keeps a probe waiting during an election.
	balancedProbeTimeout = 4 * time.Second
	// After a failure, a route is probed again after a pause within this range.
	minDialInterval = 200 * time.Millisecond
	maxDialInterval = time.Second
)

const (
	// minRoutes is the least number of routes. An address may be that of a load balancer, which can
	// connect each route to a different member.
	minRoutes = 3
	// minorityGrace is how long a search continues once most endpoints have rejected the client.
	minorityGrace = 2 * time.Second
)

// A dialer has a few routes to the service, each of which is a conn to one endpoint. A route keeps
// its conn until that fails, so a later search can reuse the connection of an answered probe.
type dialer struct {
	ctx       context.Context // for new conns
	endpoints []string
	order     []int // random, so that a fleet spreads over the endpoints
	probe     func(*conn, context.Context) error

	mu       sync.Mutex
	cfg      Config  // with the latest valid credentials
	reload   bool    // set once the credentials that the caller passed in may be out of date
	routes   []*conn // nil until a route is used, and after its conn has failed
	failures []error // by endpoint: the latest failure in the latest search
}

func newDialer(ctx context.Context, cfg Config, probe func(*conn, context.Context) error) *dialer {
	n := len(cfg.Endpoints)
	routesEach := (minRoutes + n - 1) / n
	return &dialer{
		ctx:       ctx,
		endpoints: cfg.Endpoints,
		order:     rand.Perm(n),
		probe:     probe,
		cfg:       cfg,
		routes:    make([]*conn, n*routesEach),
	}
}

// endpoint returns the index of a route's endpoint.
func (d *dialer) endpoint(route int) int { return d.order[route%len(d.order)] }

// mayBeBalanced reports whether there are so few endpoints that they may be load balancers.
func (d *dialer) mayBeBalanced() bool { return len(d.endpoints) < minRoutes }

// conn returns the conn of a route, and reports whether it is new.
func (d *dialer) conn(route int) (c *conn, isNew bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if c := d.routes[route]; c != nil {
		return c, false
	}
	if d.reload && d.cfg.Reload != nil {
		reloaded := d.cfg
		reloaded.TLS, reloaded.APIKey = d.cfg.Reload()
		if reloaded.validate() == nil {
			d.cfg = reloaded
		}
	}
	c = newConn(d.ctx, d.cfg, d.endpoint(route))
	c.route = route
	d.routes[route] = c
	return c, true
}

// discard closes a conn. The next one on its route picks up rotated credentials and changed
// addresses.
func (d *dialer) discard(c *conn) {
	d.mu.Lock()
	defer d.mu.Unlock()
	c.close()
	d.reload = true
	if d.routes[c.route] == c {
		d.routes[c.route] = nil
	}
}

// close closes all conns.
func (d *dialer) close() {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, c := range d.routes {
		if c != nil {
			c.close()
		}
	}
}

// An outcome is the result of one probe.
type outcome struct {
	conn  *conn
	isNew bool
	err   error
}

// search returns the first conn that passes the probe. It starts with the route first, and adds the
// next route when the latest one has failed or its head start, plus patience, is over. It fails if
// ctx is done or most endpoints have rejected the client. One member with a bad certificate or an
// outdated auth file is tolerated.
//
// current is the conn in use, or nil. It stays open unless its credentials are rejected, because
// the failure may be the leader's, and new connections may be impossible.
func (d *dialer) search(ctx context.Context, first int, current *conn, patience time.Duration) (*conn, error) {
	d.beginSearch(current != nil)
	var probers sync.WaitGroup
	defer probers.Wait()
	probing, stop := context.WithCancel(ctx)
	defer stop()

	var (
		outcomes  = make(chan outcome)
		next      = time.NewTimer(0)
		started   int
		delay     = min(headStart+patience, laterHeadStart)
		rejection error
		giveUp    <-chan time.Time
	)
	for {
		select {
		case <-next.C:
			if started < len(d.routes) {
				route := (first + started) % len(d.routes)
				probers.Go(func() { d.keepProbing(probing, route, current, route == first, outcomes) })
				next.Reset(jitter(delay))
				delay = laterHeadStart
				started++
			}
		case o := <-outcomes:
			if o.err == nil {
				return o.conn, nil
			}
			if o.conn.route == (first+started-1)%len(d.routes) {
				delay = headStart // the route has not been silent
				next.Reset(0)
			}
			if !o.isNew && isClientRejected(o.err) {
				continue // its credentials may have been rotated
			}
			rejections := d.setFailure(d.endpoint(o.conn.route), o.err)
			if rejections == len(d.endpoints) {
				return nil, o.err
			}
			if rejections > len(d.endpoints)/2 && rejection == nil {
				rejection = o.err
				giveUp = time.After(minorityGrace)
			}
		case <-giveUp:
			return nil, rejection
		case <-ctx.Done():
			if rejection != nil {
				return nil, rejection
			}
			return nil, fmt.Errorf("%w (%s)", contextError(ctx), d.describeFailures())
		}
	}
}

// keepProbing probes a route until it passes or ctx is done, and reports every probe that does not
// time out.
//
// If the conn in use is not the first that a search tries, it is slow rather than broken. While
// there is hope for another route, its probes then only use an idle connection. A probe that waited
// for one would get that of the slow request as it succeeds, and close it on being canceled a moment
// later. The client would lose the only connection that the busy member has accepted.
func (d *dialer) keepProbing(ctx context.Context, route int, current *conn, isFirst bool, outcomes chan<- outcome) {
	began := time.Now()
	timeout := probeTimeout
	if d.mayBeBalanced() {
		timeout = balancedProbeTimeout
	}
	for pause := minDialInterval; ; pause = min(2*pause, maxDialInterval) {
		c, isNew := d.conn(route)
		attempt, cancel := context.WithTimeout(ctx, timeout)
		isSlow := c == current && !isFirst
		if isSlow && time.Since(began) < probeTimeout && !d.othersHaveFailed() {
			attempt = withoutDialing(attempt)
		}
		err := d.probe(c, attempt)
		timedOut := err != nil && attempt.Err() != nil
		cancel()
		if ctx.Err() != nil {
			return
		}
		if errors.Is(err, errWouldDial) {
			sleep(ctx, pause)
			continue
		}
		if err != nil && d.needsNewConn(c == current, err) {
			d.discard(c)
		}
		if timedOut {
			timeout = min(2*timeout, connectTimeout)
			continue
		}

		select {
		case outcomes <- outcome{c, isNew, err}:
		case <-ctx.Done():
		}
		if err == nil || !sleep(ctx, jitter(pause)) {
			return
		}
	}
}

// needsNewConn reports whether a conn must be replaced after a probe has failed with err.
func (d *dialer) needsNewConn(inUse bool, err error) bool {
	if inUse {
		return isClientRejected(err)
	}
	// A member without a leader is not worth a new connection, unless that can reach another one.
	leaderless := reasonOf(err) == pb.Reason_REASON_NOT_LOGGED || reasonOf(err) == pb.Reason_REASON_OUTCOME_UNKNOWN
	return !leaderless || d.mayBeBalanced()
}

func (d *dialer) beginSearch(reload bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.reload = reload
	d.failures = make([]error, len(d.endpoints))
}

// setFailure records why an endpoint failed, and returns how many have rejected the client.
func (d *dialer) setFailure(endpoint int, err error) (rejections int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.failures[endpoint] = err
	for _, err := range d.failures {
		if isClientRejected(err) {
			rejections++
		}
	}
	return rejections
}

// othersHaveFailed reports whether all endpoints but one, or the only one, have failed in the
// latest search.
func (d *dialer) othersHaveFailed() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	failed := 0
	for _, err := range d.failures {
		if err != nil {
			failed++
		}
	}
	return failed >= max(1, len(d.endpoints)-1)
}

// describeFailures says for each endpoint why it has not passed in the latest search.
func (d *dialer) describeFailures() string {
	d.mu.Lock()
	defer d.mu.Unlock()
	texts := make([]string, len(d.failures))
	for i, err := range d.failures {
		texts[i] = d.endpoints[i] + ": no response, or no leader"
		if err != nil {
			texts[i] = d.endpoints[i] + ": " + err.Error()
		}
	}
	return strings.Join(texts, "; ")
}

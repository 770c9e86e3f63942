package transport

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/leasekeeper/lkactor/actors/internal/resolve"
	"github.com/leasekeeper/lkactor/actors/internal/timing"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// This file keeps what all calls of a dialed client share: the connections to the members, which of
// them is in use, and why the others have failed.

const (
	// maxSilence is how long a response counts as proof that a member works. A request that cannot
	// be repeated needs such proof.
	maxSilence = time.Second
	// retransmitTimeout is how long TCP takes to replace a lost packet of a new connection
	// (RFC 6298, section 2.1).
	retransmitTimeout = time.Second
)

var errReplaced = errors.New("the client has switched connections")

// A network is a ring of routes to the service, one of which is the current one. Calls try the
// routes in the order of the ring. The ring has every endpoint at least twice, so the way around a
// silent connection is just another route.
//
// A network has no goroutine and sends nothing by itself. Each call chooses its own routes (see
// race), and the one on which it succeeds becomes the current one.
type network struct {
	ctx       context.Context // of the client
	addresses []string        // cfg.Endpoints, in the order of the ring
	resolver  *resolve.Dialer
	log       *slog.Logger
	anyMember bool // see Dialer
	latency   minLatency
	verifying chan struct{} // a semaphore, so that concurrent writes share a probe

	// Hold mu only briefly, because the client needs it to cancel an expiring lease.
	mu           sync.Mutex // also guards the routes
	cfg          Config     // with the latest valid credentials
	reload       bool       // set once the credentials that the caller passed in may be out of date
	reloading    bool       // set while cfg.Reload runs
	reloadFailed bool       // so that a series of failures is logged once

	accepted bool // a member has accepted the credentials at some time, even one without a leader
	rejected bool // a member has rejected them at some time

	endpoints   []endpoint // replaced, never modified
	routes      []*route
	ringVersion int // counts the changes of endpoints and routes

	current    *route
	responded  time.Time        // when current last answered
	abandoned  int              // rounds of calls that have given up on current since it answered
	unanswered time.Time        // when the earliest call began that has given up since then, or zero
	silent     bool             // an attempt has been overdue since then
	failures   map[string]error // by address, since then
}

// A route is a separate pool of connections to one endpoint, which is usually one member. Until the
// route is known to work, only one attempt at a time may probe it, so that many calls share a dial
// and add little load during an outage.
type route struct {
	endpoint endpoint
	// probing is full while an attempt probes the route. Keepalives use keepAliveProbing, so that a
	// slow request cannot hold them back.
	probing, keepAliveProbing chan struct{}

	conn     *conn     // nil until the route is used, and after its conn has been discarded
	working  bool      // the latest attempt on conn was answered
	failures int       // in a row
	resume   time.Time // when the next attempt may be sent after a failure
}

func newNetwork(ctx context.Context, cfg Config, resolver *resolve.Dialer) *network {
	n := &network{
		ctx:       ctx,
		resolver:  resolver,
		log:       cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler)),
		verifying: make(chan struct{}, 1),
		cfg:       cfg,
		failures:  make(map[string]error),
	}
	n.cfg.Endpoints = slices.Clone(cfg.Endpoints)
	if cfg.TLS != nil { // Reload may modify the original
		n.cfg.TLS = cfg.TLS.Clone()
		n.cfg.TLS.Certificates = slices.Clone(cfg.TLS.Certificates)
	}
	for _, endpoint := range cfg.Endpoints {
		if cfg.proxy(endpoint) == nil { // a proxy does the lookup for the client
			resolver.Prefetch(endpoint)
		}
	}
	// The order and the first server are random, so that a fleet spreads over the members.
	for _, i := range rand.Perm(len(cfg.Endpoints)) {
		n.addresses = append(n.addresses, cfg.Endpoints[i])
	}
	n.current = newRoute(endpoint{n.addresses[0], rand.N(serverNumbers)})
	n.updateRing()
	return n
}

// close closes all conns. The network's context must be done.
func (n *network) close() {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, r := range n.routes {
		r.discard(ErrClosed)
	}
}

// discard closes the route's conn, if it has one, and ends its attempts with cause. The caller must
// hold the network's mutex.
func (r *route) discard(cause error) {
	if r.conn != nil {
		r.conn.markClosed(cause)
		r.conn.close()
	}
	r.conn = nil
	r.working = false
}

// conn returns the conn of a route. A new one picks up rotated credentials, unless another attempt
// is already reloading them. It then uses the previous credentials, so that a reload that hangs
// blocks only one attempt.
func (n *network) conn(r *route) *conn {
	if cfg, ok := n.beginReload(r); ok {
		n.endReload(cfg.reloaded()) // without mu, because reading a file can hang
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if r.conn != nil {
		return r.conn
	}
	n.reload = true
	r.conn = newConn(n.ctx, n.cfg, r.endpoint, n.resolver)
	r.conn.route = r
	r.conn.anyMember = n.anyMember
	r.conn.latency = &n.latency
	return r.conn
}

// beginReload reports whether the credentials should be reloaded for a route. If so, the caller
// must reload those of cfg, and pass the result to endReload.
func (n *network) beginReload(r *route) (cfg Config, ok bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if r.conn != nil || !n.reload || n.reloading || n.cfg.Reload == nil {
		return Config{}, false
	}
	n.reloading = true
	return n.cfg, true
}

// endReload stores the new credentials, or keeps the previous ones if the reload has failed.
func (n *network) endReload(cfg Config, err error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.reloading = false
	if err == nil {
		n.cfg = cfg
	} else if !n.reloadFailed {
		n.log.Warn("cannot reload the credentials, so the previous ones stay in use", "error", err)
	}
	n.reloadFailed = err != nil
}

// try sends an idempotent request on a route. While the member answers that it has no leader, try
// stays with it and sends the request again, because the other members have none either. It gives
// up if the route fails in any other way, or is discarded.
func (n *network) try(ctx context.Context, r *route, req *pb.Request) (Reply, error) {
	began := time.Now()
	c := n.conn(r)
	ctx, cancel := timing.WithCancelOf(ctx, c.closed)
	defer cancel()
	for {
		endProbe := func() {}
		if working, _ := n.state(r); !working {
			req = withoutParking(req)
			endProbe = n.beginProbe(ctx, r, req)
		}
		result, err := sendOnce(ctx, c, req)
		canceled := errors.Is(ctx.Err(), context.Canceled)
		// Reporting a failure could discard the route under a keepalive, which will report for itself.
		spareKeepAlive := err != nil && !isLeaderless(err) && req.GetKeepAlive() == nil && len(r.keepAliveProbing) > 0
		if !canceled && !spareKeepAlive {
			n.report(c, began, err)
		}
		endProbe()
		if err != nil && canceled {
			return result, context.Cause(ctx)
		}
		if !isLeaderless(err) {
			return result, err
		}
	}
}

// beginProbe waits until the route works, req may probe it, or ctx is done. The caller must call
// end once it has reported the result.
func (n *network) beginProbe(ctx context.Context, r *route, req *pb.Request) (end func()) {
	probing := r.probing
	if req.GetKeepAlive() != nil {
		probing = r.keepAliveProbing
	}
	select {
	case probing <- struct{}{}:
	case <-ctx.Done():
		return func() {}
	}
	working, resume := n.state(r)
	if working {
		<-probing
		return func() {}
	}
	timing.Sleep(ctx, time.Until(resume))
	return func() { <-probing }
}

func (n *network) state(r *route) (working bool, resume time.Time) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return r.working, r.resume
}

// report records the result of an attempt that began at the given time.
func (n *network) report(c *conn, began time.Time, err error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	switch reason := ReasonOf(err); {
	case reason == pb.Reason_REASON_UNAUTHENTICATED:
		n.rejected = true
	case err == nil, reason != pb.Reason_REASON_UNSPECIFIED:
		n.accepted = true
	}
	r := c.route
	if r.conn != c {
		return
	}
	if !slices.Contains(n.routes, r) { // it was removed just as the attempt began
		r.discard(errReplaced)
		return
	}
	if needsFailover(err) {
		n.fail(r, err)
		return
	}
	r.working = true
	r.failures = 0

	if r != n.current {
		// Switching cancels the attempts on the current route, and they may yet succeed if that
		// route has answered others meanwhile, or if this one has only refused.
		if n.responded.After(began) || isRefusal(err) {
			return
		}
		if !n.responded.IsZero() {
			n.log.Info("reconnected to the lock service", "endpoint", r.endpoint.address, "previous", n.current.endpoint.address)
		}
		n.current.discard(errReplaced)
		n.current = r
	}
	n.responded = time.Now()
	n.abandoned = 0
	n.unanswered = time.Time{}
	n.silent = false
	clear(n.failures)
}

// fail records that an attempt on a route has failed. The caller must hold mu.
func (n *network) fail(r *route, err error) {
	if !errors.Is(err, context.DeadlineExceeded) {
		noteFailure(n.failures, r.endpoint.address, err)
	}
	r.working = false
	if !time.Now().Before(r.resume) { // attempts that fail together count once
		r.failures++
		r.resume = time.Now().Add(backoff(r.failures))
	}
	// The current conn stays until another has won. A proxy may have objected to only this request,
	// and the attempts of other calls must not be canceled for that.
	if r != n.current && !isLeaderless(err) {
		r.discard(err)
	}
}

// reportAbandoned records that a caller has given up after waiting since began, which makes later
// calls try a second route at once; see race.next. abandoned is the value of n.abandoned when the
// call began, so calls that give up together count once.
func (n *network) reportAbandoned(began time.Time, abandoned int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.responded.After(began) {
		return
	}
	// The silence counts across calls, because each one may be too short to show anything.
	if n.unanswered.IsZero() || began.Before(n.unanswered) {
		n.unanswered = began
	}
	if time.Since(n.unanswered) >= MinRetryAfter {
		n.abandoned = max(n.abandoned, abandoned+1)
	}
}

// onlyRejected reports whether a member has rejected the credentials, and none has accepted them.
func (n *network) onlyRejected() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.rejected && !n.accepted
}

// verified returns the current conn if it has answered within maxSilence, and otherwise nil.
func (n *network) verified() *conn {
	n.mu.Lock()
	defer n.mu.Unlock()
	if !n.current.working || time.Since(n.responded) > maxSilence {
		return nil
	}
	return n.current.conn
}

// connectTime returns how long a healthy member needs to answer on a new route: a round trip each
// for TCP, TLS and the request, and the time to replace one lost packet.
func (n *network) connectTime() time.Duration { return 3*n.latency.get() + retransmitTimeout }

// outage says for each endpoint why it has not answered. It returns "" if there is no outage.
func (n *network) outage() string {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.current.working && !n.silent && len(n.failures) == 0 {
		return ""
	}
	return describeEndpoints(n.cfg, n.failures, n.resolver)
}

// noteFailure records why an address has failed. A name can stand for several members, so the error
// of one that is unreachable does not replace a rejection by another.
func noteFailure(failures map[string]error, address string, err error) {
	_, unreachable := errors.AsType[notSentError](err)
	if !unreachable || !isClientRejected(failures[address]) {
		failures[address] = err
	}
}

// describeEndpoints says for each endpoint why it has not answered.
func describeEndpoints(cfg Config, failures map[string]error, resolver *resolve.Dialer) string {
	var texts []string
	for _, endpoint := range cfg.Endpoints {
		text := "no response, or no leader"
		if err := failures[endpoint]; err != nil {
			text = err.Error()
		} else if err := resolver.Problem(endpoint); err != nil {
			text = err.Error()
		}
		if proxy := cfg.proxy(endpoint); proxy != nil {
			endpoint += " via proxy " + proxy.Host // the whole URL may have a password
		}
		texts = append(texts, endpoint+": "+printable(text))
	}
	return strings.Join(texts, "; ")
}

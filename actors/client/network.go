package client

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/leasekeeper/lkactor/sequencer/pb"
)

const (
	// A request that cannot be retried is sent only to an endpoint that has responded within
	// maxSilence.
	maxSilence = time.Second
	// A search is abandoned once no request has waited for it for idleSearch. Until then it
	// continues, so that a caller who polls with a short timeout gets a connection eventually.
	idleSearch = 2 * maxRetryAfter
)

// A network selects the route over which a dialed client sends all its requests. When that route
// fails or is slow, a single search looks for a better one, and requests wait for its result. The
// traffic during an outage therefore does not depend on the number of callers.
//
// One attempt of each keepalive stays on the current route meanwhile, because the whole cluster may
// be slow, and that route is then the best one. Any success on it ends the search.
type network struct {
	ctx       context.Context // canceled by close
	cancel    context.CancelFunc
	dialer    *dialer
	log       *slog.Logger
	searching sync.WaitGroup

	mu        sync.Mutex
	route     int
	selected  time.Time // when the last search ended with route
	responded time.Time // when route last responded
	search    *search   // nil unless one is in progress
	// latency is how long the service has recently needed to respond. It rises at once, and falls by
	// half with each faster response.
	latency time.Duration
}

// A search is one call to dialer.search. The network's mutex guards its fields.
type search struct {
	ctx       context.Context // canceled when the search ends
	cancel    context.CancelFunc
	rejection error
	waiters   int
	idle      *time.Timer // runs while there are no waiters
}

// connectNetwork returns a network with a working route. ctx limits only this call.
func connectNetwork(ctx context.Context, cfg Config, probe func(*conn, context.Context) error) (*network, error) {
	n := &network{log: cfg.Logger}
	n.ctx, n.cancel = context.WithCancel(context.Background())
	n.dialer = newDialer(n.ctx, cfg, func(c *conn, ctx context.Context) error {
		sent := time.Now()
		err := probe(c, ctx)
		if err == nil {
			n.measure(time.Since(sent))
		}
		return err
	})
	c, err := n.dialer.search(ctx, 0, nil, 0)
	if err != nil {
		n.close()
		return nil, err
	}
	n.route = c.route
	n.selected = time.Now()
	n.responded = n.selected
	return n, nil
}

func (n *network) close() {
	n.mu.Lock()
	n.cancel()
	n.mu.Unlock()
	n.searching.Wait()
	n.dialer.close()
}

// await returns the conn to use, after waiting for any search in progress. If verify is set and the
// route has not responded within maxSilence, await starts a search itself. It fails if ctx is done
// or the endpoints reject the client.
func (n *network) await(ctx context.Context, verify bool) (*conn, error) {
	n.mu.Lock()
	if verify && time.Since(n.responded) > maxSilence {
		n.startSearch(n.route)
	}
	s := n.search
	if s != nil {
		s.waiters++
	}
	n.mu.Unlock()

	if s != nil {
		if err := n.wait(ctx, s); err != nil {
			return nil, err
		}
	}
	return n.conn(), nil
}

// conn returns the conn of the current route.
func (n *network) conn() *conn {
	n.mu.Lock()
	route := n.route
	n.mu.Unlock()
	c, _ := n.dialer.conn(route)
	return c
}

// wait waits for the end of a search that counts the caller as a waiter, and returns its rejection.
func (n *network) wait(ctx context.Context, s *search) error {
	select {
	case <-s.ctx.Done():
	case <-ctx.Done():
	}

	n.mu.Lock()
	defer n.mu.Unlock()
	s.waiters--
	if s == n.search {
		s.idle.Reset(idleSearch)
	}
	if ctx.Err() != nil {
		return contextError(ctx)
	}
	return s.rejection
}

// outage describes the failures of the search in progress. It returns "" if there is none.
func (n *network) outage() string {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.search == nil {
		return ""
	}
	return n.dialer.describeFailures()
}

// failed reports that an attempt, sent over c at the given time, has failed. The failure may have
// been the leader's, so the search begins with the same route.
func (n *network) failed(c *conn, sent time.Time) { n.failOver(c, sent, c.route) }

// slow reports that an attempt, sent over c at the given time, has no response yet.
func (n *network) slow(c *conn, sent time.Time) { n.failOver(c, sent, c.route+1) }

// failOver starts a search with the route first, unless the attempt was sent before the last search
// ended.
func (n *network) failOver(c *conn, sent time.Time, first int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if c.route == n.route && !sent.Before(n.selected) {
		n.startSearch(first)
	}
}

// startSearch starts a search unless one is in progress. The caller must hold mu.
func (n *network) startSearch(first int) {
	if n.search != nil || n.ctx.Err() != nil {
		return
	}
	s := new(search)
	s.ctx, s.cancel = context.WithCancel(n.ctx)
	s.idle = time.AfterFunc(idleSearch, func() { n.abandon(s) })
	n.search = s
	n.searching.Go(func() {
		winner, err := n.dialer.search(s.ctx, first, n.conn(), n.patience())
		n.mu.Lock()
		defer n.mu.Unlock()
		switch {
		case s != n.search:
			return
		case err != nil:
			s.rejection = err
			n.endSearch()
		default:
			n.use(winner)
		}
	})
}

// abandon ends a search unless a request is waiting for it.
func (n *network) abandon(s *search) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if s == n.search && s.waiters == 0 {
		n.log.Warn("cannot reach the lock service; the next request will try again",
			"error", n.dialer.describeFailures())
		n.endSearch()
	}
}

// endSearch ends the search in progress. The caller must hold mu.
func (n *network) endSearch() {
	n.search.idle.Stop()
	n.search.cancel()
	n.search = nil
}

// use ends the search in progress with a conn that has responded. The caller must hold mu.
func (n *network) use(c *conn) {
	if c.route != n.route {
		previous, _ := n.dialer.conn(n.route)
		n.log.Info("reconnected to the lock service", "endpoint", c.url, "previous", previous.url)
		n.dialer.discard(previous) // so that its backlog is not sent over both
	}
	n.route = c.route
	n.selected = time.Now()
	n.responded = n.selected
	n.endSearch()
}

// patience returns how much longer than usual an attempt should wait for its response, because the
// service has been slow. Another attempt or another member would then only add to the load.
func (n *network) patience() time.Duration {
	n.mu.Lock()
	defer n.mu.Unlock()
	return 2 * n.latency
}

// measure records how long the service has needed for a response.
func (n *network) measure(latency time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.latency = max(latency, n.latency/2)
}

// succeeded reports that the service has answered a request over c.
func (n *network) succeeded(c *conn) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if c.route != n.route || c.closed.Err() != nil {
		return
	}
	n.responded = time.Now()
	if n.search != nil {
		n.use(c)
	}
}

// respondedSince reports whether the current route has responded to any request after t.
func (n *network) respondedSince(t time.Time) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.responded.After(t)
}

// roundTrip sends req over c once, and fails over if the result calls for it.
func (n *network) roundTrip(ctx context.Context, c *conn, req *pb.Request) (*pb.Response, error) {
	sent := time.Now()
	resp, err := c.roundTrip(ctx, req)
	rejection := resp.GetError()
	switch {
	case err != nil && ctx.Err() != nil:
		// The caller gave up. Fail over if the attempt was slow, or callers whose timeouts are
		// shorter than the retry interval would never leave a frozen member.
		if !mayPark(req) && time.Since(sent) >= minRetryAfter && !n.respondedSince(sent) {
			n.slow(c, sent)
		}
	case err != nil, rejection != nil && needsFailover(rejection):
		n.failed(c, sent)
	case rejection == nil:
		n.succeeded(c)
		if !mayPark(req) {
			n.measure(time.Since(sent))
		}
	}
	return resp, err
}

// mayPark reports whether a healthy server may delay its response to req.
func mayPark(req *pb.Request) bool {
	if acquire := req.GetAcquire(); acquire != nil {
		return !acquire.NoWait
	}
	return req.GetListEvents().GetPollTimeout() != nil
}

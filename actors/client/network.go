package client

import (
	"context"
	"sync"
	"time"

	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// A request that cannot be retried is sent only to an endpoint that has responded within
// maxSilence.
const maxSilence = time.Second

// A network selects the conn over which a dialed client sends all its requests. When that conn
// fails or is slow, all requests wait while a single race (see dialer) selects the next conn. The
// traffic during an outage therefore does not depend on the number of sessions.
type network struct {
	ctx    context.Context // canceled by close
	cancel context.CancelFunc
	dialer *dialer
	racing sync.WaitGroup

	mu        sync.Mutex
	conn      *conn
	selected  time.Time     // when conn won its last race
	responded time.Time     // when conn last responded
	ready     chan struct{} // closed when the current race ends; nil if conn is usable
	rejection error         // why the last race had no winner
}

// connectNetwork returns a network with a working conn. ctx limits only this call.
func connectNetwork(ctx context.Context, cfg Config) (*network, error) {
	n := new(network)
	n.ctx, n.cancel = context.WithCancel(context.Background())
	n.dialer = newDialer(n.ctx, cfg, (*conn).probe)
	c, err := n.dialer.race(ctx, nil)
	if err != nil {
		n.cancel()
		return nil, err
	}
	n.conn, n.selected, n.responded = c, time.Now(), time.Now()
	return n, nil
}

func (n *network) close() {
	n.mu.Lock()
	n.cancel()
	n.mu.Unlock()
	n.racing.Wait()
	n.conn.close()
}

// await returns the conn to use, after waiting for any race in progress. If verify is set and the
// conn has not responded within maxSilence, await starts a race itself. It fails if ctx is done or
// the endpoints reject the client.
func (n *network) await(ctx context.Context, verify bool) (*conn, error) {
	n.mu.Lock()
	if verify && time.Since(n.responded) > maxSilence {
		n.startRace()
	}
	c, ready := n.conn, n.ready
	n.mu.Unlock()
	if ready == nil {
		return c, nil
	}
	select {
	case <-ready:
	case <-ctx.Done():
		return nil, contextError(ctx)
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.conn, n.rejection
}

// failOver reports that an attempt, sent over c at the given time, has failed or is slow. It starts
// a race, unless the attempt was sent before the last race ended.
func (n *network) failOver(c *conn, sent time.Time) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if c == n.conn && !sent.Before(n.selected) {
		n.startRace()
	}
}

// startRace starts a race unless one is in progress. The caller must hold mu.
func (n *network) startRace() {
	if n.ready == nil && n.ctx.Err() == nil {
		n.ready = make(chan struct{})
		n.racing.Go(func() {
			for !n.reconnect() && n.ctx.Err() == nil {
			}
		})
	}
}

// reconnect runs one race, wakes the waiting requests and reports whether there was a winner.
func (n *network) reconnect() bool {
	winner, err := n.dialer.race(n.ctx, n.conn) // only this goroutine changes n.conn

	n.mu.Lock()
	defer n.mu.Unlock()
	close(n.ready)
	if n.rejection = err; err != nil {
		n.ready = make(chan struct{})
		return false
	}
	if winner != n.conn {
		n.conn.close()
	}
	n.conn, n.selected, n.responded, n.ready = winner, time.Now(), time.Now(), nil
	return true
}

// roundTrip sends req over c once, and fails over if the result calls for it.
func (n *network) roundTrip(ctx context.Context, c *conn, req *pb.Request) (*pb.Response, error) {
	sent := time.Now()
	resp, err := c.roundTrip(ctx, req)
	switch {
	case err != nil && ctx.Err() != nil:
		// The caller gave up. Fail over if the attempt was slow, or callers whose timeouts are
		// shorter than the retry interval would never leave a frozen member.
		if !mayPark(req) && time.Since(sent) >= minRetryAfter {
			n.failOver(c, sent)
		}
	case err != nil, resp.GetError() != nil && needsFailover(resp.GetError()):
		n.failOver(c, sent)
	default:
		n.mu.Lock()
		if c == n.conn {
			n.responded = time.Now()
		}
		n.mu.Unlock()
	}
	return resp, err
}

// mayPark reports whether a healthy server may delay its response to req.
func mayPark(req *pb.Request) bool {
	return req.GetAcquire() != nil && !req.GetAcquire().NoWait || req.GetListEvents().GetPollTimeout() != nil
}

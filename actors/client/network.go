package client

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/leasekeeper/lkactor/sequencer/pb"
)

const (
	// A request that cannot be retried is sent only to an endpoint that has responded within
	// maxSilence.
	maxSilence = time.Second
	// A race is abandoned once no request has waited for it for idleRace. Until then it continues,
	// so that a caller who polls with a short timeout gets a connection eventually.
	idleRace = 2 * time.Second
)

var errIdle = errors.New("no request is waiting")

// A network selects the conn over which a dialed client sends all its requests. When that conn
// fails or is slow, all requests wait while a single race (see dialer) selects the next conn. The
// traffic during an outage therefore does not depend on the number of sessions.
type network struct {
	ctx    context.Context // canceled by close
	cancel context.CancelFunc
	dialer *dialer
	log    *slog.Logger
	racing sync.WaitGroup

	mu        sync.Mutex
	conn      *conn
	selected  time.Time     // when conn won its last race
	responded time.Time     // when conn last responded
	ready     chan struct{} // closed when the current race ends; nil if there is none
	rejection error         // why the last race had no winner
	abandoned bool          // the last race was abandoned, so the next request starts another
	waiters   int           // the requests that are waiting for ready
	needed    time.Time     // when a request last started a race or stopped waiting for one
}

// connectNetwork returns a network with a working conn. ctx limits only this call.
func connectNetwork(ctx context.Context, cfg Config) (*network, error) {
	n := &network{log: cfg.Logger}
	n.ctx, n.cancel = context.WithCancel(context.Background())
	n.dialer = newDialer(n.ctx, cfg, (*conn).probe)
	c, err := n.dialer.race(ctx, nil)
	if err != nil {
		n.cancel()
		return nil, err
	}
	n.conn = c
	n.selected = time.Now()
	n.responded = time.Now()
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
	defer n.mu.Unlock()
	unverified := verify && time.Since(n.responded) > maxSilence
	if n.abandoned || unverified {
		n.startRace()
	}
	ready := n.ready
	if ready == nil {
		return n.conn, nil
	}

	n.waiters++
	n.mu.Unlock()
	select {
	case <-ready:
	case <-ctx.Done():
	}
	n.mu.Lock()
	n.waiters--
	n.needed = time.Now()
	if ctx.Err() != nil {
		return nil, contextError(ctx)
	}
	return n.conn, n.rejection
}

// outage describes the failures of the race in progress. It returns "" if there is no race.
func (n *network) outage() string {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.ready == nil {
		return ""
	}
	return n.dialer.describeFailures()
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
	if n.ready != nil || n.ctx.Err() != nil {
		return
	}
	n.ready = make(chan struct{})
	n.abandoned = false
	n.needed = time.Now()
	n.racing.Go(func() {
		for {
			winner, err := n.race()
			done := n.finishRace(winner, err)
			if done {
				return
			}
		}
	})
}

// race runs one race. It gives up with errIdle if no request needs the result.
func (n *network) race() (*conn, error) {
	ctx, cancel := context.WithCancelCause(n.ctx)
	defer cancel(nil)
	n.racing.Go(func() {
		for sleep(ctx, idleRace/2) {
			n.mu.Lock()
			if n.isIdle() {
				cancel(errIdle)
			}
			n.mu.Unlock()
		}
	})
	return n.dialer.race(ctx, n.conn) // only this goroutine changes n.conn
}

// isIdle reports whether a race is no longer needed. The caller must hold mu.
func (n *network) isIdle() bool { return n.waiters == 0 && time.Since(n.needed) >= idleRace }

// finishRace passes the result of a race to the waiting requests. It returns false if another race
// must follow.
func (n *network) finishRace(winner *conn, err error) (done bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	switch {
	case err == nil:
		n.useConn(winner)
		return true
	case n.isIdle():
		n.log.Warn("cannot reach the lock service; the next request will try again",
			"error", n.dialer.describeFailures())
		n.ready = nil
		n.abandoned = true
		return true
	case errors.Is(err, errIdle):
		return false // a request arrived while the race was ending
	}
	n.rejection = err
	close(n.ready)
	n.ready = make(chan struct{})
	return n.ctx.Err() != nil
}

// useConn ends a race that c has won. The caller must hold mu.
func (n *network) useConn(c *conn) {
	if c != n.conn {
		n.log.Info("reconnected to the lock service", "endpoint", c.url, "previous", n.conn.url)
		n.conn.close()
	}
	n.conn = c
	n.selected = time.Now()
	n.responded = n.selected
	n.rejection = nil
	close(n.ready)
	n.ready = nil
}

// roundTrip sends req over c once, and fails over if the result calls for it.
func (n *network) roundTrip(ctx context.Context, c *conn, req *pb.Request) (*pb.Response, error) {
	sent := time.Now()
	resp, err := c.roundTrip(ctx, req)
	rejectedByMember := resp.GetError() != nil && needsFailover(resp.GetError())
	switch {
	case err != nil && ctx.Err() != nil:
		// The caller gave up. Fail over if the attempt was slow, or callers whose timeouts are
		// shorter than the retry interval would never leave a frozen member.
		if !mayPark(req) && time.Since(sent) >= minRetryAfter {
			n.failOver(c, sent)
		}
	case err != nil, rejectedByMember:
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
	if acquire := req.GetAcquire(); acquire != nil {
		return !acquire.NoWait
	}
	return req.GetListEvents().GetPollTimeout() != nil
}

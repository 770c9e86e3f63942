package client

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"time"
)

const (
	// headStart is the longest time for which a candidate runs before the next one joins the race.
	headStart = 100 * time.Millisecond
	// If a connection attempt is still pending after at most redialAfter, a second attempt to the
	// same endpoint starts, because a load balancer may route it to a different member. The delay
	// doubles for further attempts, which would only add to an overload.
	redialAfter = 1500 * time.Millisecond
	// After a failure, a candidate's attempts start at an interval that doubles within this range.
	// Every client of a fleet dials a dead member at the same time, so the interval must be long.
	minDialInterval = 50 * time.Millisecond
	maxDialInterval = time.Second
	// minorityGrace is how long a race continues once most endpoints have rejected the client.
	minorityGrace = 2 * time.Second
)

// A dialer finds a working endpoint by racing connection attempts, much like Happy Eyeballs
// (RFC 8305). Only probes take part in a race; requests go to the winner alone.
type dialer struct {
	ctx       context.Context // for new conns
	endpoints []string
	probe     func(*conn, context.Context) error

	mu       sync.Mutex
	cfg      Config  // with the latest valid credentials
	failures []error // the latest failure of a new conn in the latest race, by endpoint
}

func newDialer(ctx context.Context, cfg Config, probe func(*conn, context.Context) error) *dialer {
	return &dialer{ctx: ctx, endpoints: cfg.Endpoints, probe: probe, cfg: cfg}
}

// newConn returns a conn for an endpoint, after reloading the credentials if reload is set.
func (d *dialer) newConn(index int, reload bool) *conn {
	d.mu.Lock()
	defer d.mu.Unlock()
	if reload && d.cfg.Reload != nil {
		reloaded := d.cfg
		reloaded.TLS, reloaded.APIKey = d.cfg.Reload()
		if reloaded.validate() == nil {
			d.cfg = reloaded
		}
	}
	return newConn(d.ctx, d.cfg, index)
}

// A race is the state of one call to dialer.race.
type race struct {
	dialer   *dialer
	previous *conn // or nil
	stop     context.CancelFunc
	workers  sync.WaitGroup

	mu        sync.Mutex
	winner    *conn
	rejection error // set once most endpoints have rejected the client
}

// race returns the first conn that passes the probe. The candidates start one after another: first
// previous, if it is not nil, and then a new conn to each endpoint, beginning with the next
// endpoint in the list. Each keeps trying until there is a winner, ctx is done or the endpoints
// have rejected the client.
//
// The previous conn goes first because it needs no name lookup or handshake, and the failure may
// have been the leader's. New conns pick up rotated credentials and changed addresses.
func (d *dialer) race(ctx context.Context, previous *conn) (*conn, error) {
	running, stop := context.WithCancel(ctx)
	defer stop()
	d.resetFailures()
	r := &race{dialer: d, previous: previous, stop: stop}

	first := 0
	if previous != nil {
		first = previous.index + 1
		r.enter(running, func(int) *conn { return previous })
	}
	for i := 0; i < len(d.endpoints) && running.Err() == nil; i++ {
		index := (first + i) % len(d.endpoints)
		r.enter(running, func(attempt int) *conn {
			// The very first attempt uses the credentials that the caller has just passed in.
			reload := previous != nil || attempt > 1
			return d.newConn(index, reload)
		})
	}
	r.workers.Wait()

	switch {
	case r.winner != nil:
		return r.winner, nil
	case r.rejection != nil:
		return nil, r.rejection
	}
	return nil, fmt.Errorf("%w (%s)", contextError(ctx), d.describeFailures())
}

func (d *dialer) resetFailures() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.failures = make([]error, len(d.endpoints))
}

// setFailure records why an endpoint failed, and returns how many have rejected the client.
func (d *dialer) setFailure(index int, err error) (rejections int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.failures[index] = err
	for _, err := range d.failures {
		if isClientRejected(err) {
			rejections++
		}
	}
	return rejections
}

// describeFailures says for each endpoint why it has not won the latest race.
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

// enter starts a candidate, which makes attempts until ctx is done. It returns when the first
// attempt has ended or the candidate's head start is over.
func (r *race) enter(ctx context.Context, connFor func(attempt int) *conn) {
	first := r.try(ctx, connFor(1))
	r.workers.Go(func() {
		attempt := first
		patience := redialAfter
		interval := minDialInterval
		for n := 2; ; n++ {
			next := time.Now().Add(jitter(interval))
			interval = min(2*interval, maxDialInterval)
			// Wait until the attempt ends or has been pending for too long.
			sleep(attempt, jitter(patience))
			if attempt.Err() == nil {
				patience = min(2*patience, connectTimeout/4)
			}
			sleep(ctx, time.Until(next))
			if ctx.Err() != nil {
				return
			}
			attempt = r.try(ctx, connFor(n))
		}
	})
	sleep(first, jitter(headStart))
}

// try probes c in the background. The returned context is done when that attempt has ended.
func (r *race) try(ctx context.Context, c *conn) context.Context {
	attempt, cancel := context.WithTimeout(ctx, connectTimeout)
	r.workers.Go(func() {
		defer cancel()
		err := r.dialer.probe(c, attempt)

		r.mu.Lock()
		defer r.mu.Unlock()
		if err == nil && r.winner == nil {
			r.winner = c
			r.stop()
		} else if c != r.previous {
			c.close()
			if attempt.Err() == nil {
				r.recordFailure(ctx, c.index, err)
			}
		}
	})
	return attempt
}

// recordFailure notes why an endpoint failed, and ends the race if most have rejected the client.
// One member with a bad certificate or an outdated auth file is tolerated. The caller must hold mu.
func (r *race) recordFailure(ctx context.Context, index int, err error) {
	rejections := r.dialer.setFailure(index, err)
	endpoints := len(r.dialer.endpoints)
	if rejections > endpoints/2 && r.rejection == nil {
		r.rejection = err
		r.workers.Go(func() {
			sleep(ctx, minorityGrace)
			r.stop()
		})
	}
	if rejections == endpoints && r.previous == nil { // the previous conn might still pass
		r.stop()
	}
}

// Package resolve dials hosts by name without depending on the DNS for every connection.
//
// A [Dialer] remembers the last good addresses of each host. It still looks the host up for every
// connection, because a restarted server may have moved, but falls back to those addresses if the
// lookup fails or is slow. A lookup outlives the dial that started it, so even a caller with a short
// timeout connects eventually.
package resolve

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// lookupTimeout limits a lookup. A resolver usually gives a silent name server 5 s, for each
	// domain of its search list.
	lookupTimeout = time.Minute
	// headStart is how long a lookup, or the dial of one address, runs before the next best address
	// is tried as well. It is the delay that RFC 8305, section 5, recommends.
	headStart = 250 * time.Millisecond
	// maxHosts limits the hosts that a Dialer remembers. Beyond it, the one that was looked up least
	// recently is forgotten.
	maxHosts = 256
)

// A Dialer opens TCP connections. The zero value uses the system's resolver and network. It is safe
// for concurrent use.
type Dialer struct {
	// Verified says that the caller checks who is at the other end of a connection. Only then are
	// the last good addresses dialed once a name is known not to exist, because another service may
	// have been given them. A connection that was made before that answer stays open either way.
	Verified bool
	// LookupHost, if set, replaces [net.LookupHost]. It must return an address or an error, at the
	// latest when ctx is done.
	LookupHost func(ctx context.Context, host string) ([]string, error)
	// DialIP, if set, replaces [net.Dial] for an address of the form "IP:port".
	DialIP func(ctx context.Context, address string) (net.Conn, error)

	mu      sync.Mutex
	lookups map[string]*lookup // the latest one of each host
}

// A lookup is one query for a host.
type lookup struct {
	host     string
	started  time.Time
	previous []string // the last good addresses before this lookup

	suggested atomic.Pointer[string] // see Dialer.Suggest; nil if there is none

	done     chan struct{} // closed once the following fields are set
	answered bool          // ips replaces the last good addresses, even if it is empty
	ips      []string
	err      error
}

func (l *lookup) finished() bool {
	select {
	case <-l.done:
		return true
	default:
		return false
	}
}

// lastGood returns the addresses of the latest lookup that has succeeded, up to this one.
func (l *lookup) lastGood() []string {
	if l.finished() && l.answered {
		return l.ips
	}
	return l.previous
}

// candidates returns the answer or, without one, the addresses to fall back on.
func (l *lookup) candidates() []string {
	if l.finished() && l.answered {
		return l.ips
	}
	if ip := l.suggested.Load(); ip != nil && !slices.Contains(l.previous, *ip) {
		return append(slices.Clip(l.previous), *ip)
	}
	return l.previous
}

// await returns the addresses to dial. It waits for the answer, but only for its head start if
// there are earlier addresses to fall back on.
func (l *lookup) await(ctx context.Context) []string {
	var fallBack <-chan time.Time
	if len(l.candidates()) > 0 {
		fallBack = time.After(headStart - time.Since(l.started))
	}
	select {
	case <-l.done:
	case <-fallBack:
	case <-ctx.Done():
	}
	return l.candidates()
}

// problem returns an error if the lookup has failed or is slow. "lkactor cluster status" recognizes
// the first words of both errors.
func (l *lookup) problem() error {
	if l.finished() {
		return l.err
	}
	if took := time.Since(l.started); took >= headStart {
		return fmt.Errorf("DNS is slow: no answer for %s after %v", l.host, took.Round(100*time.Millisecond))
	}
	return nil
}

// hostName returns the host of an address, and reports whether it is a name that needs a lookup.
func hostName(address string) (host string, isName bool) {
	host, _, _ = net.SplitHostPort(address) // the dial reports a malformed address
	_, err := netip.ParseAddr(host)
	return host, host != "" && err != nil
}

// Prefetch looks up the host of a "host:port" address in the background, so that its addresses are
// known if the DNS fails later.
func (d *Dialer) Prefetch(address string) {
	if host, isName := hostName(address); isName {
		d.lookUp(host)
	}
}

// Await is like Prefetch, but waits for the answer as long as a dial would.
func (d *Dialer) Await(ctx context.Context, address string) {
	if host, isName := hostName(address); isName {
		d.lookUp(host).await(ctx)
	}
}

// Suggest adds ip to the addresses that are tried if the lookup for a "host:port" address fails or
// is slow, in place of any earlier suggestion. It helps a process that has never had an answer. The
// caller must verify who is at the other end of each connection.
func (d *Dialer) Suggest(address, ip string) {
	host, isName := hostName(address)
	if !isName {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.lookUpLocked(host).suggested.Store(&ip)
}

// Problem returns an error if the latest lookup for a "host:port" address has failed or is slow.
func (d *Dialer) Problem(address string) error {
	host, _ := hostName(address)
	d.mu.Lock()
	defer d.mu.Unlock()
	if l := d.lookups[host]; l != nil {
		return l.problem()
	}
	return nil
}

// lookUp returns the running lookup of a host, and starts one if there is none.
func (d *Dialer) lookUp(host string) *lookup {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.lookUpLocked(host)
}

func (d *Dialer) lookUpLocked(host string) *lookup {
	l := &lookup{host: host, started: time.Now(), done: make(chan struct{})}
	if latest := d.lookups[host]; latest == nil {
		d.makeRoom()
	} else if latest.finished() {
		l.previous = latest.lastGood()
		l.suggested.Store(latest.suggested.Load())
	} else {
		return latest
	}
	d.lookups[host] = l
	go d.run(l)
	return l
}

// makeRoom prepares d.lookups for another host. The caller must hold mu.
func (d *Dialer) makeRoom() {
	if d.lookups == nil {
		d.lookups = make(map[string]*lookup)
	}
	if len(d.lookups) < maxHosts {
		return
	}
	var oldest *lookup
	for _, l := range d.lookups {
		if oldest == nil || l.started.Before(oldest.started) {
			oldest = l
		}
	}
	delete(d.lookups, oldest.host)
}

func (d *Dialer) run(l *lookup) {
	defer close(l.done)
	ctx, cancel := context.WithTimeout(context.Background(), lookupTimeout)
	defer cancel()
	lookupHost := d.LookupHost
	if lookupHost == nil {
		lookupHost = net.DefaultResolver.LookupHost
	}
	ips, err := lookupHost(ctx, l.host)
	if err != nil {
		dnsErr, ok := errors.AsType[*net.DNSError](err)
		l.answered = ok && dnsErr.IsNotFound && !d.Verified
		l.err = fmt.Errorf("DNS failed: %w", err)
		return
	}
	l.answered = true
	l.ips = ips
}

func (d *Dialer) dialIP(ctx context.Context, address string) (net.Conn, error) {
	if d.DialIP != nil {
		return d.DialIP(ctx, address)
	}
	return new(net.Dialer).DialContext(ctx, "tcp", address)
}

// Dial connects to a "host:port" address. If the lookup has failed or is slow, the error says so.
func (d *Dialer) Dial(ctx context.Context, address string) (net.Conn, error) {
	return d.dial(ctx, address, slices.Clone)
}

// dial tries those of the host's IP addresses that choose returns, in that order.
func (d *Dialer) dial(ctx context.Context, address string, choose func(ips []string) []string) (net.Conn, error) {
	host, isName := hostName(address)
	if !isName {
		return d.dialIP(ctx, address)
	}
	_, port, _ := net.SplitHostPort(address)
	l := d.lookUp(host)
	ips := l.await(ctx)
	if len(ips) == 0 {
		return nil, cmp.Or(l.problem(), ctx.Err())
	}

	attempt, cancel := context.WithCancel(ctx)
	defer cancel()
	hasMoved := func() bool { return !slices.Equal(ips, l.candidates()) }
	go func() {
		select {
		case <-l.done:
			if hasMoved() {
				cancel()
			}
		case <-attempt.Done():
		}
	}()
	conn, err := d.dialAny(attempt, choose(ips), port)
	if err != nil && hasMoved() && len(l.candidates()) > 0 {
		conn, err = d.dialAny(ctx, choose(l.candidates()), port)
	}
	if problem := l.problem(); err != nil && problem != nil {
		return nil, fmt.Errorf("%w; at the last known address: %w", problem, err)
	}
	return conn, err
}

// dialAny dials the addresses in order, and leaves slow attempts running. It returns the first
// connection, or the first error if all fail. ips must not be empty.
func (d *Dialer) dialAny(ctx context.Context, ips []string, port string) (net.Conn, error) {
	type result struct {
		conn net.Conn
		err  error
	}
	results := make(chan result)
	returned := make(chan struct{})
	defer close(returned)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	dial := func(ip string) {
		conn, err := d.dialIP(ctx, net.JoinHostPort(ip, port))
		select {
		case results <- result{conn, err}:
		case <-returned:
			if err == nil {
				_ = conn.Close()
			}
		}
	}

	var firstErr error
	for started, failed := 0, 0; failed < len(ips); {
		var next <-chan time.Time
		if started < len(ips) {
			go dial(ips[started])
			started++
			next = time.After(headStart)
		}
		select {
		case <-next:
		case r := <-results:
			if r.err == nil {
				return r.conn, nil
			}
			firstErr = cmp.Or(firstErr, r.err)
			failed++
		}
	}
	return nil, firstErr
}

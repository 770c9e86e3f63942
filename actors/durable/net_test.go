package durable

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"time"
)

// A fakeNetwork is an in-memory network for synctest bubbles. As with TCP, data that is sent over a
// cut route arrives when the route is restored, and neither side sees an error. Writes never block,
// because net/http holds a mutex while it writes, and that would stop the bubble's clock.
type fakeNetwork struct {
	mu        sync.Mutex
	changed   *sync.Cond // for dials and listeners; each conn has its own
	listeners map[string]*listener
	routes    map[[2]string]*route // from one address to another
	conns     map[*conn]bool
	drops     func(from, to string) bool // see dropDials
	dnsDelay  time.Duration
}

// A route carries the data of all connections from one address to another.
type route struct {
	cut            bool
	latency        time.Duration
	bytesPerSecond int       // 0 for no limit
	busyUntil      time.Time // when the bytes written so far will have been sent
	sent           int       // bytes
}

func newNetwork() *fakeNetwork {
	n := &fakeNetwork{listeners: map[string]*listener{}, routes: map[[2]string]*route{}, conns: map[*conn]bool{}}
	n.changed = sync.NewCond(&n.mu)
	return n
}

// route returns the route from one address to another. The caller must hold n.mu.
func (n *fakeNetwork) route(from, to string) *route {
	key := [2]string{from, to}
	if n.routes[key] == nil {
		n.routes[key] = new(route)
	}
	return n.routes[key]
}

// change calls f with the lock held and wakes all blocked operations.
func (n *fakeNetwork) change(f func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	f()
	n.changed.Broadcast()
	for c := range n.conns {
		c.readable.Broadcast()
	}
}

// between calls f for the routes between address and the others, in both directions.
func (n *fakeNetwork) between(address string, others []string, f func(*route)) {
	n.change(func() {
		for _, other := range others {
			if other != address {
				f(n.route(address, other))
				f(n.route(other, address))
			}
		}
	})
}

// isolate cuts or restores the routes between address and the others.
func (n *fakeNetwork) isolate(address string, cut bool, others ...string) {
	n.between(address, others, func(r *route) { r.cut = cut })
}

// dropDials makes the dials that drops selects time out, as a firewall does. Established
// connections keep working. Nil selects none.
func (n *fakeNetwork) dropDials(drops func(from, to string) bool) {
	n.change(func() { n.drops = drops })
}

// reset closes the connections that match selects by the addresses that dialed and were dialed.
func (n *fakeNetwork) reset(match func(from, to string) bool) {
	n.change(func() {
		for c := range n.conns {
			if c.dialed && match(c.from, c.to) {
				c.closeLocked()
				c.other.closeLocked()
			}
		}
	})
}

// crash closes all connections of an address.
func (n *fakeNetwork) crash(address string) {
	n.reset(func(from, to string) bool { return from == address || to == address })
}

// A host is one member's view of the network. It implements peer.Network.
type host struct {
	*fakeNetwork
	address string
}

func (h host) Listen(address string) (net.Listener, error) {
	l := &listener{network: h.fakeNetwork, address: address}
	h.change(func() { h.listeners[address] = l })
	return l, nil
}

// LookupHost returns the name itself, after the network's delay.
func (h host) LookupHost(ctx context.Context, name string) ([]string, error) {
	h.mu.Lock()
	delay := h.dnsDelay
	h.mu.Unlock()
	select {
	case <-time.After(delay):
		return []string{name}, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (h host) Dial(ctx context.Context, address string) (net.Conn, error) {
	stop := context.AfterFunc(ctx, func() { h.change(func() {}) })
	defer stop()
	h.mu.Lock()
	defer h.mu.Unlock()
	for h.blocksDial(address) {
		if ctx.Err() != nil {
			return nil, os.ErrDeadlineExceeded
		}
		h.changed.Wait()
	}
	l := h.listeners[address]
	if l == nil {
		return nil, errors.New("connection refused")
	}

	here := h.newConn(h.address, address)
	there := h.newConn(address, h.address)
	here.dialed = true
	here.other = there
	there.other = here
	l.waiting = append(l.waiting, there)
	h.changed.Broadcast()
	return here, nil
}

// blocksDial reports whether a dial to address must wait. The caller must hold h.mu.
func (h host) blocksDial(address string) bool {
	if h.route(h.address, address).cut || h.route(address, h.address).cut {
		return true
	}
	return h.drops != nil && h.drops(h.address, address)
}

type listener struct {
	network *fakeNetwork
	address string
	waiting []*conn
	closed  bool
}

func (l *listener) Accept() (net.Conn, error) {
	l.network.mu.Lock()
	defer l.network.mu.Unlock()
	for len(l.waiting) == 0 {
		if l.closed {
			return nil, net.ErrClosed
		}
		l.network.changed.Wait()
	}
	c := l.waiting[0]
	l.waiting = l.waiting[1:]
	return c, nil
}

func (l *listener) Close() error {
	l.network.change(func() {
		l.closed = true
		for _, c := range l.waiting {
			c.closeLocked()
		}
		l.waiting = nil
		if l.network.listeners[l.address] == l {
			delete(l.network.listeners, l.address)
		}
	})
	return nil
}

func (l *listener) Addr() net.Addr { return fakeAddr(l.address) }

// A fakeAddr is not the address of a socket, so members don't ask the kernel for its accounts.
type fakeAddr string

func (fakeAddr) Network() string  { return "fake" }
func (a fakeAddr) String() string { return string(a) }

// conn is one end of a connection.
type conn struct {
	network  *fakeNetwork
	from, to string
	dialed   bool // this end has dialed the other
	other    *conn
	readable *sync.Cond
	packets  []packet
	closed   bool
	deadline time.Time // for reads
}

type packet struct {
	data    []byte
	arrival time.Time
}

// newConn returns one end of a connection. The caller must hold n.mu.
func (n *fakeNetwork) newConn(from, to string) *conn {
	c := &conn{network: n, from: from, to: to, readable: sync.NewCond(&n.mu)}
	n.conns[c] = true
	return c
}

func (c *conn) Read(b []byte) (int, error) {
	c.network.mu.Lock()
	defer c.network.mu.Unlock()
	for {
		cut := c.network.route(c.to, c.from).cut
		waiting := len(c.packets) > 0 && !cut
		switch {
		case c.closed:
			return 0, net.ErrClosed
		case waiting && !time.Now().Before(c.packets[0].arrival):
			return c.take(b), nil
		case c.other.closed && !cut && !waiting:
			return 0, io.EOF
		case !c.deadline.IsZero() && !time.Now().Before(c.deadline):
			return 0, os.ErrDeadlineExceeded
		case waiting:
			c.wait(c.packets[0].arrival)
		default:
			c.wait(c.deadline)
		}
	}
}

// take moves the start of the first packet to b.
func (c *conn) take(b []byte) int {
	p := &c.packets[0]
	n := copy(b, p.data)
	p.data = p.data[n:]
	if len(p.data) == 0 {
		c.packets = c.packets[1:]
	}
	return n
}

// wait waits for a change, but not beyond a time unless that is zero.
func (c *conn) wait(until time.Time) {
	if !until.IsZero() {
		timer := time.AfterFunc(time.Until(until), func() {
			c.network.mu.Lock()
			defer c.network.mu.Unlock()
			c.readable.Broadcast()
		})
		defer timer.Stop()
	}
	c.readable.Wait()
}

func (c *conn) Write(b []byte) (int, error) {
	c.network.mu.Lock()
	defer c.network.mu.Unlock()
	r := c.network.route(c.from, c.to)
	if c.closed || (c.other.closed && !r.cut) {
		return 0, net.ErrClosed
	}
	r.sent += len(b)
	if now := time.Now(); r.bytesPerSecond == 0 || r.busyUntil.Before(now) {
		r.busyUntil = now
	}
	if r.bytesPerSecond > 0 {
		r.busyUntil = r.busyUntil.Add(time.Duration(len(b)) * time.Second / time.Duration(r.bytesPerSecond))
	}
	p := packet{data: append([]byte(nil), b...), arrival: r.busyUntil.Add(r.latency)}
	c.other.packets = append(c.other.packets, p)
	c.other.readable.Broadcast()
	return len(b), nil
}

func (c *conn) Close() error {
	c.network.mu.Lock()
	defer c.network.mu.Unlock()
	c.closeLocked()
	return nil
}

func (c *conn) closeLocked() {
	c.closed = true
	delete(c.network.conns, c)
	c.readable.Broadcast()
	c.other.readable.Broadcast()
}

func (c *conn) SetReadDeadline(t time.Time) error {
	c.network.mu.Lock()
	defer c.network.mu.Unlock()
	c.deadline = t
	c.readable.Broadcast()
	return nil
}

func (c *conn) SetDeadline(t time.Time) error    { return c.SetReadDeadline(t) }
func (c *conn) SetWriteDeadline(time.Time) error { return nil }
func (c *conn) LocalAddr() net.Addr              { return &net.UnixAddr{Name: c.from} }
func (c *conn) RemoteAddr() net.Addr             { return &net.UnixAddr{Name: c.to} }

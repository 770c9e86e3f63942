package durable

import (
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"time"
)

// A fakeNetwork is an in-memory network for synctest bubbles. As with TCP, data that is sent over a
// cut link arrives when the link is restored, and neither side sees an error.
type fakeNetwork struct {
	mu        sync.Mutex
	changed   *sync.Cond
	listeners map[string]*listener
	cut       map[[2]string]bool // from one address to another
	conns     map[*conn]bool
	drops     func(from, to string) bool // see dropDials
}

func newNetwork() *fakeNetwork {
	n := &fakeNetwork{listeners: map[string]*listener{}, cut: map[[2]string]bool{}, conns: map[*conn]bool{}}
	n.changed = sync.NewCond(&n.mu)
	return n
}

// change calls f with the lock held and wakes all blocked operations.
func (n *fakeNetwork) change(f func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	f()
	n.changed.Broadcast()
}

// wake makes all blocked operations check their deadlines.
func (n *fakeNetwork) wake() { n.change(func() {}) }

// isolate cuts or restores the links between address and the others.
func (n *fakeNetwork) isolate(address string, cut bool, others ...string) {
	n.change(func() {
		for _, other := range others {
			if other != address {
				n.cut[[2]string{address, other}] = cut
				n.cut[[2]string{other, address}] = cut
			}
		}
	})
}

// dropDials makes the dials that drops selects time out, as a firewall does. Established
// connections keep working. Nil selects none.
func (n *fakeNetwork) dropDials(drops func(from, to string) bool) {
	n.change(func() { n.drops = drops })
}

// crash closes all connections of an address.
func (n *fakeNetwork) crash(address string) {
	n.change(func() {
		for c := range n.conns {
			if c.from == address || c.to == address {
				c.closed = true
				c.other.closed = true
				delete(n.conns, c)
			}
		}
	})
}

// A node is one member's view of the network.
type node struct {
	*fakeNetwork
	address string
}

func (n node) Listen(address string) (net.Listener, error) {
	l := &listener{network: n.fakeNetwork, address: address}
	n.change(func() { n.listeners[address] = l })
	return l, nil
}

func (n node) Dial(address string, timeout time.Duration) (net.Conn, error) {
	end := time.Now().Add(timeout)
	timer := time.AfterFunc(timeout, n.wake)
	defer timer.Stop()
	n.mu.Lock()
	defer n.mu.Unlock()
	for n.blocksDial(address) {
		if !time.Now().Before(end) {
			return nil, os.ErrDeadlineExceeded
		}
		n.changed.Wait()
	}
	l := n.listeners[address]
	if l == nil {
		return nil, errors.New("connection refused")
	}

	here := &conn{network: n.fakeNetwork, from: n.address, to: address}
	there := &conn{network: n.fakeNetwork, from: address, to: n.address}
	here.other = there
	there.other = here
	n.conns[here] = true
	n.conns[there] = true
	l.waiting = append(l.waiting, there)
	n.changed.Broadcast()
	return here, nil
}

// blocksDial reports whether a dial to address must wait. The caller must hold n.mu.
func (n node) blocksDial(address string) bool {
	if n.cut[[2]string{n.address, address}] {
		return true
	}
	return n.drops != nil && n.drops(n.address, address)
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
		if l.network.listeners[l.address] == l {
			delete(l.network.listeners, l.address)
		}
	})
	return nil
}

func (l *listener) Addr() net.Addr { return &net.UnixAddr{Name: l.address} }

// conn is one end of a connection.
type conn struct {
	network  *fakeNetwork
	from, to string
	other    *conn
	received []byte
	closed   bool
	deadline time.Time
	timer    *time.Timer
}

func (c *conn) Read(b []byte) (int, error) {
	c.network.mu.Lock()
	defer c.network.mu.Unlock()
	for {
		cut := c.network.cut[[2]string{c.to, c.from}]
		switch {
		case c.closed:
			return 0, net.ErrClosed
		case len(c.received) > 0 && !cut:
			n := copy(b, c.received)
			c.received = c.received[n:]
			return n, nil
		case c.other.closed && !cut:
			return 0, io.EOF
		case !c.deadline.IsZero() && !time.Now().Before(c.deadline):
			return 0, os.ErrDeadlineExceeded
		}
		c.network.changed.Wait()
	}
}

func (c *conn) Write(b []byte) (int, error) {
	c.network.mu.Lock()
	defer c.network.mu.Unlock()
	if c.closed || c.other.closed {
		return 0, net.ErrClosed
	}
	c.other.received = append(c.other.received, b...)
	c.network.changed.Broadcast()
	return len(b), nil
}

func (c *conn) Close() error {
	c.network.change(func() {
		c.closed = true
		if c.timer != nil {
			c.timer.Stop()
		}
		delete(c.network.conns, c)
	})
	return nil
}

func (c *conn) SetDeadline(t time.Time) error {
	c.network.mu.Lock()
	defer c.network.mu.Unlock()
	c.deadline = t
	if c.timer != nil {
		c.timer.Stop()
	}
	if !t.IsZero() && !c.closed {
		c.timer = time.AfterFunc(time.Until(t), c.network.wake)
	}
	return nil
}

func (c *conn) SetReadDeadline(t time.Time) error  { return c.SetDeadline(t) }
func (c *conn) SetWriteDeadline(t time.Time) error { return nil }
func (c *conn) LocalAddr() net.Addr                { return &net.UnixAddr{Name: c.from} }
func (c *conn) RemoteAddr() net.Addr               { return &net.UnixAddr{Name: c.to} }

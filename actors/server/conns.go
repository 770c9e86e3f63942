package server

import (
	"container/list"
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"
)

// A connection is anonymous until it carries an authenticated request.
const (
	// anonymousTimeout is how long a connection may stay anonymous.
	anonymousTimeout = 10 * time.Second
	// maxAnonymousConns limits their number. A new one replaces the oldest, so idle connections
	// cannot lock users out.
	maxAnonymousConns = 2048
	// maxAnonymousRequests limits the requests that the open anonymous connections have made, not
	// counting the first of each. With HTTP/2, all of them could still be in progress.
	maxAnonymousRequests = 4096
)

// conns tracks the connections of the public port.
type conns struct {
	mu        sync.Mutex
	open      map[net.Conn]*conn
	anonymous list.List // of *conn, oldest first
	requests  int       // counted against maxAnonymousRequests
}

type conn struct {
	socket net.Conn                // below TLS, so that Close does not block
	owner  atomic.Pointer[account] // nil while the connection is anonymous
	timer  *time.Timer

	// These are guarded by conns.mu.
	element  *list.Element // in conns.anonymous, or nil
	requests int
}

type connKey struct{}

// accept implements [http.Server.ConnContext].
func (cs *conns) accept(ctx context.Context, nc net.Conn) context.Context {
	c := &conn{socket: nc}
	if secure, ok := nc.(*tls.Conn); ok {
		c.socket = secure.NetConn()
	}
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if cs.anonymous.Len() == maxAnonymousConns {
		oldest := cs.anonymous.Front().Value.(*conn)
		cs.unlist(oldest)
		oldest.socket.Close()
	}
	cs.open[nc], c.element = c, cs.anonymous.PushBack(c)
	c.timer = time.AfterFunc(anonymousTimeout, func() { c.socket.Close() })
	return context.WithValue(ctx, connKey{}, c)
}

// update implements [http.Server.ConnState].
func (cs *conns) update(nc net.Conn, state http.ConnState) {
	if state != http.StateClosed {
		return
	}
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if c := cs.open[nc]; c != nil {
		delete(cs.open, nc)
		cs.unlist(c)
		if owner := c.owner.Load(); owner != nil {
			owner.conns.add(-1)
		}
	}
}

// unlist stops treating c as anonymous. The caller must hold mu.
func (cs *conns) unlist(c *conn) {
	if c.element != nil {
		cs.anonymous.Remove(c.element)
		cs.requests -= max(0, c.requests-1)
		c.element = nil
		c.timer.Stop()
	}
}

// adopt assigns the connection of r to an account, if it is anonymous. It returns false if the
// account already has limit connections.
func (cs *conns) adopt(r *http.Request, owner *account, limit int) bool {
	c, _ := r.Context().Value(connKey{}).(*conn)
	if c == nil || c.owner.Load() != nil {
		return true
	}
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if c.element == nil {
		return true // closed or adopted meanwhile
	}
	if !owner.conns.tryAdd(1, limit) {
		return false
	}
	cs.unlist(c)
	c.owner.Store(owner)
	return true
}

// countAnonymous records an unauthenticated request, and closes its connection if that is over
// maxAnonymousRequests. It reports whether the connection is anonymous: one from a proxy may also
// carry the calls of users.
func (cs *conns) countAnonymous(r *http.Request) bool {
	c, _ := r.Context().Value(connKey{}).(*conn)
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if c == nil || c.element == nil {
		return false
	}
	if c.requests++; c.requests > 1 {
		if cs.requests++; cs.requests > maxAnonymousRequests {
			cs.unlist(c)
			c.socket.Close()
		}
	}
	return true
}

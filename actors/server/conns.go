package server

import (
	"container/list"
	"context"
	"errors"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/leasekeeper/lkactor/actors/server/internal/gauge"
)

// net/http does not limit connections, so this file does. Those that have not authenticated share
// one small limit, and the others count against their user's quota. A flood of unauthenticated
// connections therefore cannot displace those that carry keepalives.

// A connection is anonymous until it carries an authenticated request.
const (
	// anonymousTimeout is how long a connection may stay anonymous.
	anonymousTimeout = 10 * time.Second
	// maxAnonymousConns limits the anonymous connections. A new one replaces the oldest, so idle
	// connections cannot lock users out.
	maxAnonymousConns = 1024
	// Each connection may always have one unauthenticated request in progress. maxAnonymousStreams
	// limits the additional ones, across all HTTP/2 connections.
	maxAnonymousStreams = 1024
)

// unusedTimeout is how long a user's connection stays open without an authenticated call, even if
// it has other traffic. It exceeds idleTimeout so that net/http closes an idle connection
// gracefully.
const unusedTimeout = idleTimeout + 5*time.Second

// conns tracks the connections of the public port.
type conns struct {
	maxAnonymous, maxOwned int // see divideFiles

	mu        sync.Mutex
	open      map[net.Conn]*conn
	anonymous list.List   // of *conn, oldest first
	owned     int         // the connections that have an owner
	streams   gauge.Gauge // see maxAnonymousStreams
}

func newConns() *conns {
	anonymous, owned := divideFiles(openFileLimit())
	return &conns{maxAnonymous: anonymous, maxOwned: owned, open: make(map[net.Conn]*conn)}
}

type conn struct {
	accepted net.Conn                  // the key in conns.open
	socket   net.Conn                  // below TLS, so that Close does not block
	owner    atomic.Pointer[userUsage] // nil while the connection is anonymous, and once it is closed
	timer    *time.Timer               // calls expire
	calls    gauge.Gauge               // the authenticated calls in progress
	streams  gauge.Gauge               // 1 while an unauthenticated request is in progress
	element  *list.Element             // in conns.anonymous, or nil; guarded by conns.mu
}

// expire closes the connection, unless it has an owner and is in use.
func (c *conn) expire() {
	if c.owner.Load() == nil || c.calls.Load() == 0 {
		c.socket.Close()
	}
}

// startCall records an authenticated call. The caller must call endCall afterwards.
func (c *conn) startCall() { c.calls.Add(1) }

func (c *conn) endCall() {
	if c.owner.Load() != nil {
		c.timer.Reset(unusedTimeout)
	}
	c.calls.Add(-1)
}

type connKey struct{}

// connOf returns the connection on which r has arrived, or nil.
func connOf(r *http.Request) *conn {
	c, _ := r.Context().Value(connKey{}).(*conn)
	return c
}

// accept implements [http.Server.ConnContext].
func (cs *conns) accept(ctx context.Context, nc net.Conn) context.Context {
	c := &conn{accepted: nc, socket: socketOf(nc)}
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if cs.anonymous.Len() == cs.maxAnonymous {
		oldest := cs.anonymous.Front().Value.(*conn)
		cs.unlist(oldest)
		oldest.socket.Close()
	}
	cs.open[nc] = c
	c.element = cs.anonymous.PushBack(c)
	c.timer = time.AfterFunc(anonymousTimeout, c.expire)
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
		if owner := c.owner.Swap(nil); owner != nil {
			cs.owned--
			owner.conns.Add(-1)
			c.timer.Stop()
		}
	}
}

// closeAll closes all connections, including the WebSockets, which net/http does not track.
func (cs *conns) closeAll() {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	for _, c := range cs.open {
		c.socket.Close()
	}
}

// unlist stops treating c as anonymous. The caller must hold mu.
func (cs *conns) unlist(c *conn) {
	if c.element != nil {
		cs.anonymous.Remove(c.element)
		c.element = nil
		c.timer.Stop()
	}
}

var (
	errUserFull   = errors.New("the user has too many connections")
	errMemberFull = errors.New("all users together have too many connections")
)

// adopt assigns c to a user, if it is anonymous. It returns errUserFull if the user already has
// limit connections, or errMemberFull. The connection then stays anonymous.
func (cs *conns) adopt(c *conn, owner *userUsage, limit int) error {
	if c.owner.Load() != nil {
		return nil
	}
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if c.element == nil {
		return nil // closed or adopted meanwhile
	}
	if cs.owned >= cs.maxOwned {
		return errMemberFull
	}
	if !owner.conns.TryAdd(1, limit) {
		return errUserFull
	}
	cs.owned++
	cs.unlist(c)
	c.owner.Store(owner)
	return nil
}

// serveAnonymous calls respond for an unauthenticated request. Beyond maxAnonymousStreams, it
// resets the stream instead. It then also closes the connection, unless authenticated requests have
// used that connection too, as happens behind a proxy.
func (cs *conns) serveAnonymous(w http.ResponseWriter, r *http.Request, respond func()) {
	if c := connOf(r); c != nil {
		streams := cs.admitAnonymous(c)
		if streams == nil {
			if c.owner.Load() == nil {
				c.socket.Close()
			}
			panic(http.ErrAbortHandler)
		}
		defer streams.Add(-1)
	}
	respond()
	finishStream(w, r)
}

// admitAnonymous counts an unauthenticated request on c. It returns the gauge that the caller must
// decrement afterwards, or nil if there are too many requests.
func (cs *conns) admitAnonymous(c *conn) *gauge.Gauge {
	if c.streams.TryAdd(1, 1) {
		return &c.streams
	}
	if cs.streams.TryAdd(1, maxAnonymousStreams) {
		return &cs.streams
	}
	return nil
}

// finishStream sends the rest of an HTTP/2 response. Otherwise, a client that does not read it
// could keep the stream in memory after the handler returns, where no limit applies.
func finishStream(w http.ResponseWriter, r *http.Request) {
	if r.ProtoMajor == 2 {
		_ = r.Body.Close()
		_ = http.NewResponseController(w).Flush()
	}
}

package durable

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// acceptBackoff is the delay after Accept fails, for example for lack of file descriptors.
const acceptBackoff = 50 * time.Millisecond

// A transport accepts connections from other members and routes them by purpose.
type transport struct {
	journal  *Journal
	listener net.Listener
	routes   map[purpose]chan net.Conn

	mu      sync.Mutex
	pending []net.Conn // awaiting their handshake, oldest first

	ctx    context.Context // canceled by close
	cancel context.CancelFunc
	wg     sync.WaitGroup
}

func (j *Journal) listen() error {
	l, err := j.options.Cluster.network.Listen(j.options.Cluster.Listen)
	if err != nil {
		return fmt.Errorf("listening for other members: %w", err)
	}
	t := &transport{
		journal:  j,
		listener: l,
		routes:   map[purpose]chan net.Conn{purposeRaft: make(chan net.Conn), purposeCalls: make(chan net.Conn)},
	}
	t.ctx, t.cancel = context.WithCancel(context.Background())
	j.transport = t
	t.wg.Go(t.serve)
	return nil
}

func (t *transport) serve() {
	for {
		conn, err := t.listener.Accept()
		if err != nil {
			select {
			case <-time.After(acceptBackoff):
				continue
			case <-t.ctx.Done():
				return
			}
		}
		detach := context.AfterFunc(t.ctx, func() { _ = conn.Close() })
		inbound := &inboundConn{Conn: conn, detach: detach}
		t.addPending(inbound)
		t.wg.Go(func() { t.route(inbound) })
	}
}

// addPending starts the handshake timeout of a new connection. If maxPendingHandshakes connections
// are already pending, the oldest times out immediately, so that idle connections cannot lock the
// members out.
func (t *transport) addPending(conn net.Conn) {
	_ = conn.SetDeadline(time.Now().Add(handshakeTimeout))
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.pending) == maxPendingHandshakes {
		_ = t.pending[0].SetDeadline(time.Now())
		t.pending = slices.Delete(t.pending, 0, 1)
	}
	t.pending = append(t.pending, conn)
}

func (t *transport) removePending(conn net.Conn) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.pending = slices.DeleteFunc(t.pending, func(c net.Conn) bool { return c == conn })
}

// route answers the handshake, and then passes the connection on or closes it.
func (t *transport) route(conn net.Conn) {
	var req handshakeRequest
	resp := &handshakeResponse{Format: formatVersion, Error: "invalid handshake; this port is for cluster members"}
	err := readJSONLine(conn, &req)
	t.removePending(conn)
	if err == nil {
		resp = t.answer(conn, &req)
	} else if err != io.EOF && t.ctx.Err() == nil { // TCP health checks send nothing
		t.journal.throttled.log(slog.LevelWarn, "handshake failed on the members' port",
			"from", conn.RemoteAddr().String(), "error", err)
	}

	err = json.NewEncoder(conn).Encode(resp)
	accepted := err == nil && resp.Error == ""
	route := t.routes[req.Purpose]
	if !accepted || route == nil {
		_ = conn.Close()
		return
	}

	_ = conn.SetDeadline(time.Time{})
	if req.Purpose == purposeCalls {
		end := t.journal.tasks.begin(taskAccept)
		defer end()
	}
	select {
	case route <- conn:
	case <-t.ctx.Done():
		_ = conn.Close()
	}
}

// answer returns the response to a request that arrived on conn.
func (t *transport) answer(conn net.Conn, req *handshakeRequest) *handshakeResponse {
	// The sender of another format may name itself differently. answerHandshake rejects it.
	if req.Format == formatVersion {
		if err := checkCertificate(conn, req.From, ""); err != nil {
			t.journal.throttled.log(slog.LevelWarn, "rejected a member's certificate",
				"from", conn.RemoteAddr().String(), "error", err)
			return &handshakeResponse{Format: formatVersion, Error: err.Error()}
		}
	}
	return t.journal.answerHandshake(req)
}

func (t *transport) close() {
	t.cancel()
	_ = t.listener.Close()
	t.wg.Wait()
}

// An inboundConn is closed when the transport closes, because Raft would leave it open.
type inboundConn struct {
	net.Conn
	detach func() bool
}

func (c *inboundConn) Close() error {
	c.detach()
	return c.Conn.Close()
}

// listenerFor returns a listener for one purpose. Closing it leaves the transport open.
func (t *transport) listenerFor(p purpose) net.Listener {
	ctx, cancel := context.WithCancel(t.ctx)
	return &routeListener{
		conns:  t.routes[p],
		closed: ctx.Done(),
		cancel: cancel,
		addr:   memberAddr(t.journal.localAddress()),
	}
}

type routeListener struct {
	conns  <-chan net.Conn
	closed <-chan struct{}
	cancel context.CancelFunc
	addr   memberAddr
}

func (l *routeListener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.conns:
		return conn, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *routeListener) Close() error {
	l.cancel()
	return nil
}

func (l *routeListener) Addr() net.Addr { return l.addr }

// A streamLayer implements raft.StreamLayer.
type streamLayer struct {
	net.Listener
	journal *Journal
}

func (s streamLayer) Dial(to raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	conn, _, err := s.journal.connect(to, purposeRaft, timeout)
	return conn, err
}

// Calls returns a listener for the connections that other members open with [Journal.Dial]. They
// can carry any protocol, and are closed when the journal stops. The journal must have a [Cluster],
// and its engine must have been started.
func (j *Journal) Calls() net.Listener { return j.transport.listenerFor(purposeCalls) }

// Dial connects to the [Journal.Calls] listener of the named member, with the same authentication
// as Raft's connections. It times out at the deadline of ctx or after twice Cluster.Timeout. The
// journal must have a [Cluster].
func (j *Journal) Dial(ctx context.Context, name string) (conn net.Conn, err error) {
	defer wrap(&err, "dial member %q", name)
	if err := j.checkJoined(); err != nil {
		return nil, err
	}
	servers := j.serversNamed(name)
	if len(servers) == 0 {
		return nil, errors.New("no such member")
	}
	conn, _, err = j.connect(servers[0].Address, purposeCalls, j.timeout(ctx))
	return conn, err
}

// raftAddress returns "ID@host:port". Raft dials by address alone, and the handshake needs the ID.
func raftAddress(id raft.ServerID, address string) raft.ServerAddress {
	return raft.ServerAddress(string(id) + "@" + address)
}

// splitAddress is the inverse of raftAddress.
func splitAddress(a raft.ServerAddress) (id raft.ServerID, address string) {
	at := strings.LastIndexByte(string(a), '@')
	if at < 0 {
		return "", string(a)
	}
	return raft.ServerID(a[:at]), string(a[at+1:])
}

// localAddress returns this member's Raft address, which is a placeholder for a single server.
func (j *Journal) localAddress() raft.ServerAddress {
	if j.options.Cluster == nil {
		return "none"
	}
	return raftAddress(j.id, j.options.Cluster.Members[j.Member()])
}

// A memberAddr is a Raft address as a net.Addr.
type memberAddr raft.ServerAddress

func (memberAddr) Network() string  { return "tcp" }
func (a memberAddr) String() string { return string(a) }

// A network connects members. Tests substitute one that they can partition.
type network interface {
	Listen(address string) (net.Listener, error)
	Dial(address string, timeout time.Duration) (net.Conn, error)
}

// A tcpNetwork uses mutual TLS unless config is nil.
type tcpNetwork struct{ config func() *tls.Config }

func (n tcpNetwork) Listen(address string) (net.Listener, error) {
	l, err := net.Listen("tcp", address)
	if err != nil || n.config == nil {
		return l, err
	}
	return tls.NewListener(l, &tls.Config{GetConfigForClient: n.serverConfig}), nil
}

// serverConfig returns the current configuration, and makes it require a client certificate.
func (n tcpNetwork) serverConfig(*tls.ClientHelloInfo) (*tls.Config, error) {
	config := n.config().Clone()
	config.ClientAuth = tls.RequireAndVerifyClientCert
	config.ClientCAs = cmp.Or(config.ClientCAs, config.RootCAs)
	return config, nil
}

func (n tcpNetwork) Dial(address string, timeout time.Duration) (net.Conn, error) {
	dialer := net.Dialer{Timeout: timeout}
	if n.config == nil {
		return dialer.Dial("tcp", address)
	}
	return tls.DialWithDialer(&dialer, "tcp", address, n.config())
}

package peer

import (
	"bufio"
	"cmp"
	"crypto/tls"
	"io"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/leasekeeper/lkactor/actors/internal/account"
)

// net/http limits neither the number nor the age of the connections that have sent no request. The
// listener does, so that idle connections cannot lock the members out.
const (
	// HandshakeTimeout is how long a new connection has to send its first valid request.
	HandshakeTimeout = 5 * time.Second
	// MaxPendingHandshakes limits the connections that have not sent one. The oldest is closed.
	MaxPendingHandshakes = 256
)

// A listener adds TLS to accepted connections, and limits those that are not authenticated yet.
type listener struct {
	net.Listener
	config   *Config
	accounts account.Filter

	mu      sync.Mutex
	pending []*inboundConn // oldest first
}

// An inboundConn is a connection from another member, or from something that claims to be one.
type inboundConn struct {
	net.Conn
	listener *listener
	raw      net.Conn      // without TLS
	tls      *tls.Conn     // nil without TLS
	in       *bufio.Reader // of Conn; net/http would make two system calls for each frame
	timeout  *time.Timer
	denied   error // why the account at the other end is not admitted, or nil
}

// Accept implements net.Listener.
func (l *listener) Accept() (net.Conn, error) {
	raw, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	c := &inboundConn{Conn: raw, listener: l, raw: raw, denied: l.accounts.Check(raw)}
	if l.config.TLS != nil {
		c.tls = tls.Server(raw, &tls.Config{GetConfigForClient: l.tlsConfig})
		c.Conn = c.tls
	}
	c.in = bufio.NewReader(c.Conn)
	c.timeout = time.AfterFunc(HandshakeTimeout, func() { _ = raw.Close() })

	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.pending) == MaxPendingHandshakes {
		_ = l.pending[0].raw.Close()
		l.pending = slices.Delete(l.pending, 0, 1)
	}
	l.pending = append(l.pending, c)
	return c, nil
}

// tlsConfig returns the current configuration, and makes it require a client certificate.
func (l *listener) tlsConfig(*tls.ClientHelloInfo) (*tls.Config, error) {
	config := l.config.TLS().Clone()
	config.ClientAuth = tls.RequireAndVerifyClientCert
	config.ClientCAs = cmp.Or(config.ClientCAs, config.RootCAs)
	return config, nil
}

// Read logs a failed TLS handshake, which net/http would not.
func (c *inboundConn) Read(b []byte) (int, error) {
	if c.tls == nil {
		return c.in.Read(b)
	}
	if err := c.tls.Handshake(); err != nil {
		if err != io.EOF { // TCP health checks send nothing
			c.listener.config.Logger.Warn("handshake failed on the members' port",
				"from", c.RemoteAddr().String(), "error", err)
		}
		return 0, err
	}
	return c.in.Read(b)
}

// endHandshake stops counting the connection as pending.
func (c *inboundConn) endHandshake() {
	c.timeout.Stop()
	l := c.listener
	l.mu.Lock()
	defer l.mu.Unlock()
	l.pending = slices.DeleteFunc(l.pending, func(other *inboundConn) bool { return other == c })
}

func (c *inboundConn) Close() error {
	c.endHandshake()
	return c.Conn.Close()
}

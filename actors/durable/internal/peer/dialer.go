package peer

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/leasekeeper/lkactor/actors/durable/internal/member"
	"github.com/leasekeeper/lkactor/actors/internal/resolve"
)

// maxRefusalBytes limits the text of a refusal.
const maxRefusalBytes = 4 << 10

// portHint follows the errors whose usual cause is a wrong address or certificate.
const portHint = "check that this is a member's port, and that the TLS settings and the releases match"

// withPortHint adds portHint to an error, unless the member has merely not responded in time.
func withPortHint(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return err
	}
	return fmt.Errorf("%w; %s", err, portHint)
}

// A RefusedError means that a request has had no effect: it was never sent, or the member has
// declined to act on it.
type RefusedError struct{ Reason string }

func (e *RefusedError) Error() string { return e.Reason }

// A Dialer opens connections to other members. It remembers their IP addresses, for when the DNS
// fails. It is safe for concurrent use.
type Dialer struct {
	config Config
	hosts  resolve.Dialer
}

// NewDialer returns a dialer.
func NewDialer(config Config) *Dialer {
	return &Dialer{
		config: config,
		hosts:  resolve.Dialer{Verified: true, LookupHost: config.Network.LookupHost, DialIP: config.Network.Dial},
	}
}

// Timeout returns how long to wait for a member that should respond at once.
func (d *Dialer) Timeout() time.Duration { return 2 * d.config.Timeout }

// A Conn is one connection to a member. It never reconnects. It is safe for concurrent use.
type Conn struct {
	dialer *Dialer
	to     member.Member
	http   *http.ClientConn
}

// Dial connects to a member. If its ID is 0, any member with its name is accepted. The caller must
// close the connection, which outlives ctx.
func (d *Dialer) Dial(ctx context.Context, to member.Member) (*Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, d.Timeout())
	defer cancel()
	transport := &http.Transport{
		Protocols:          protocols(),
		DisableCompression: true,
		DialContext: func(context.Context, string, string) (net.Conn, error) {
			return d.connect(ctx, to)
		},
		// The ping is patient, because closing the connection of a busy member only adds load.
		HTTP2: &http.HTTP2Config{
			SendPingTimeout:  d.config.Timeout,
			PingTimeout:      4 * d.config.Timeout,
			MaxReadFrameSize: maxFrameBytes,
		},
	}
	conn, err := transport.NewClientConn(ctx, "http", to.Address)
	if err != nil {
		return nil, fmt.Errorf("connecting to %s: %w", to.Address, err)
	}
	if problem := d.hosts.Problem(to.Address); problem != nil {
		d.config.Logger.Warn("reached a member at its last known IP address; check the name servers",
			"member", to.Name, "error", problem)
	}
	return &Conn{dialer: d, to: to, http: conn}, nil
}

// connect opens a connection, and verifies the certificate at its other end.
func (d *Dialer) connect(ctx context.Context, to member.Member) (net.Conn, error) {
	conn, err := d.hosts.Dial(ctx, to.Address)
	if err != nil || d.config.TLS == nil {
		return conn, err
	}
	config := d.config.TLS().Clone()
	if config.ServerName == "" {
		config.ServerName, _, _ = net.SplitHostPort(to.Address) // Dial has accepted it
	}
	secure := tls.Client(conn, config)
	if err := secure.HandshakeContext(ctx); err != nil {
		_ = conn.Close()
		return nil, withPortHint(ctx, err)
	}
	if err := checkCertificate(secure, to.Name); err != nil {
		_ = conn.Close()
		return nil, err
	}
	return struct{ net.Conn }{secure}, nil // net/http would expect ALPN of a *tls.Conn
}

// Post sends one request on a new connection. Closing the result closes the connection. Unless the
// error is a *RefusedError, the member may have received the request.
func (d *Dialer) Post(ctx context.Context, to member.Member, path string, body io.Reader) (io.ReadCloser, error) {
	conn, err := d.Dial(ctx, to)
	if err != nil {
		return nil, &RefusedError{err.Error()}
	}
	response, err := conn.Post(ctx, path, nil, body)
	if err != nil {
		conn.Close()
		return nil, err
	}
	return lastResponse{response, conn}, nil
}

// A lastResponse closes its connection.
type lastResponse struct {
	io.ReadCloser
	conn *Conn
}

func (r lastResponse) Close() error {
	defer r.conn.Close()
	return r.ReadCloser.Close()
}

// Post sends a request and returns the body of the response, which the caller must close. The
// header and the body may be nil. Unless the error is a *RefusedError, the member may have acted on
// the request.
func (c *Conn) Post(ctx context.Context, path string, header http.Header, body io.Reader) (io.ReadCloser, error) {
	response, err := c.post(ctx, path, header, body)
	if err != nil {
		return nil, fmt.Errorf("request to %s: %w", c.to.Address, err)
	}
	return response, nil
}

func (c *Conn) post(ctx context.Context, path string, header http.Header, body io.Reader) (io.ReadCloser, error) {
	if err := c.http.Err(); err != nil {
		return nil, &RefusedError{fmt.Sprintf("%v; %s", err, portHint)}
	}
	// A busy link uses up its stream IDs within days. Closing it makes it reconnect.
	if c.http.Available() == 0 {
		c.Close()
		return nil, &RefusedError{"the connection can carry no more requests"}
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://member"+path, body)
	if err != nil {
		return nil, err
	}
	if header != nil {
		req.Header = header
	}
	config := &c.dialer.config
	setSender(req.Header, Sender{Member: config.Self, Cluster: config.Cluster()}, c.to.ID)

	resp, err := c.http.RoundTrip(req)
	if err != nil {
		return nil, withPortHint(ctx, err)
	}
	if err := checkResponse(resp); err != nil {
		_ = resp.Body.Close()
		return nil, &RefusedError{err.Error()}
	}
	return resp.Body, nil
}

// checkResponse returns an error unless a member of the same format has accepted the request.
func checkResponse(resp *http.Response) error {
	if resp.Header.Get(FormatHeader) == "" {
		return fmt.Errorf("unexpected response %q; %s", resp.Status, portHint)
	}
	if err := checkFormat(resp.Header); err != nil {
		return err
	}
	if resp.StatusCode == http.StatusOK {
		return nil
	}
	text, _ := io.ReadAll(io.LimitReader(resp.Body, maxRefusalBytes)) // a part of it still helps
	return errors.New(strings.TrimSpace(string(text)))
}

// Close closes the connection, and fails its requests.
func (c *Conn) Close() { _ = c.http.Close() }

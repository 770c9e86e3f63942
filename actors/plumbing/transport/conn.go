package transport

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/leasekeeper/lkactor/actors/internal/resolve"
	"github.com/leasekeeper/lkactor/sequencer/pb"
	"github.com/leasekeeper/lkactor/sequencer/request"
)

// This file is the HTTP layer below a route. It makes single attempts, and translates the failures
// of TLS, proxies and HTTP into the errors by which retry.go decides. Above all, it tells a request
// that was never sent from one whose outcome is unknown.

const (
	// pingAfter is the silence before an HTTP/2 ping. A canceled call leaves such a connection
	// open, so only a ping replaces it unless a call wins on another route. It exceeds the longest
	// keepalive interval, so a client with a session sends no pings.
	pingAfter = 10 * time.Second
	// idleTimeout closes the connections that a call has tried without success, because another route
	// answered first.
	idleTimeout      = 30 * time.Second
	maxIdleConns     = 64
	maxHeaderBytes   = 64 << 10 // of a response
	maxResponseBytes = 64 << 20 // per message
)

// immediateHeader marks a call that the server never parks. It is needed only if a proxy cannot
// tell that from the procedure name. A proxy can then avoid a member on which such calls
// accumulate; see docs/deploy/nginx.conf.
const immediateHeader = "Lkactor-Immediate"

type immediateKey struct{}

// immediate returns a context whose calls carry immediateHeader.
func immediate(ctx context.Context) context.Context {
	return context.WithValue(ctx, immediateKey{}, true)
}

// probeRequest succeeds if the endpoint accepts the credentials and reaches a leader with a quorum.
// A successful connection proves neither. Any read does, because only such a leader answers it
// (E2), and this is the cheapest one. During an election the server delays its response until there
// is a leader.
var probeRequest = &pb.Request{Op: &pb.Request_ListEvents{ListEvents: &pb.ListEventsRequest{}}}

// A notSentError means that a request has not left this process, so even a Write is safe to retry.
type notSentError struct{ error }

func (e notSentError) Unwrap() error { return e.error }

// A minLatency is the time of the fastest response so far, or 0. Load does not raise it, so it shows
// how far away the service is.
type minLatency struct{ ns atomic.Int64 }

func (m *minLatency) get() time.Duration { return time.Duration(m.ns.Load()) }

// observe may miss one of two concurrent values, which does no harm.
func (m *minLatency) observe(d time.Duration) {
	if least := m.get(); least == 0 || d < least {
		m.ns.Store(int64(d))
	}
}

// A conn is a pool of HTTP connections to one endpoint with one set of credentials.
type conn struct {
	url    string
	apiKey string
	http   *http.Transport
	rpcs   sync.Map // lazily created Connect clients, keyed by procedure or pb.Request field

	anyMember bool // a probe succeeds without a leader

	route   *route // nil unless the conn belongs to a network
	latency *minLatency

	closed     context.Context // canceled by close, or with the client
	markClosed context.CancelCauseFunc

	// Each kind of request has its own queue, so that a backlog of other requests cannot delay
	// keepalives until a session expires.
	keepAlives *batcher
	sessions   *batcher // the other requests of sessions
	bulk       *batcher // writes and deletes
}

// newConn returns a conn that connects on first use. Its batches are canceled when ctx is done.
func newConn(ctx context.Context, cfg Config, e endpoint, resolver *resolve.Dialer) *conn {
	c := &conn{url: cfg.scheme() + "://" + e.address, apiKey: cfg.APIKey, latency: new(minLatency)}
	dial := func(ctx context.Context, _, address string) (net.Conn, error) {
		// A dial outlives its request, so that a later one can use the connection.
		ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
		defer cancel()
		if cfg.proxy(e.address) != nil {
			return resolver.Dial(ctx, address) // any of the proxy's addresses will do
		}
		return resolver.DialServer(ctx, address, e.server)
	}
	c.closed, c.markClosed = context.WithCancelCause(ctx)
	// Plaintext connections use HTTP/1.1, which needs less CPU. With TLS, HTTP/2 saves handshakes.
	c.http = &http.Transport{
		Proxy:                  http.ProxyFromEnvironment,
		OnProxyConnectResponse: checkTunnel,
		DialContext:            dial,
		TLSClientConfig:        cfg.TLS.Clone(),
		TLSHandshakeTimeout:    attemptTimeout,
		ForceAttemptHTTP2:      cfg.TLS != nil,
		HTTP2:                  &http.HTTP2Config{SendPingTimeout: pingAfter, PingTimeout: attemptTimeout},
		IdleConnTimeout:        idleTimeout,
		MaxIdleConnsPerHost:    maxIdleConns,
		MaxResponseHeaderBytes: maxHeaderBytes,
		DisableCompression:     true,
	}
	c.keepAlives = newBatcher(immediate(ctx), c, maxSessionBatchBytes)
	c.sessions = newBatcher(ctx, c, maxSessionBatchBytes)
	c.sessions.shortcut = &shortcut{conn: c}
	c.bulk = newBatcher(ctx, c, maxBulkBatchBytes)
	return c
}

// checkTunnel reports a proxy's refusal, for which net/http would give only the status text.
func checkTunnel(_ context.Context, _ *url.URL, _ *http.Request, resp *http.Response) error {
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("HTTP %d for CONNECT", resp.StatusCode)
	}
	return nil
}

// close closes the idle connections now, and the others once their calls have finished.
func (c *conn) close() {
	c.markClosed(nil)
	c.http.CloseIdleConnections()
}

// finishCall must be called after every RPC.
func (c *conn) finishCall() {
	if c.closed.Err() != nil {
		c.http.CloseIdleConnections()
	}
}

// RoundTrip implements [RoundTripper].
func (c *conn) RoundTrip(ctx context.Context, req *pb.Request) (resp *pb.Response, err error) {
	encoded, invalid := encode(req)
	if invalid != nil {
		return invalid.Response(), nil
	}
	switch {
	case req.GetKeepAlive() != nil:
		resp, err = c.keepAlives.roundTrip(ctx, req, encoded)
	case request.Is(req, request.Session):
		resp, err = c.sessions.roundTrip(ctx, req, encoded)
	case request.Is(req, request.Store):
		resp, err = c.bulk.roundTrip(ctx, req, encoded)
	case req == probeRequest:
		resp, err = c.unary(immediate(ctx), req)
		if c.anyMember && isLeaderless(rpcError(err)) {
			return new(pb.Response), nil
		}
	default: // not batched, because the response can be large
		resp, err = c.unary(ctx, req)
	}
	if rejection := rejectionOf(err); rejection != nil {
		return rejection.Response(), nil
	}
	return resp, rpcError(err)
}

// Do implements [connect.HTTPClient]. It adds the client's headers and never follows redirects.
func (c *conn) Do(req *http.Request) (*http.Response, error) {
	c.authorize(req.Header)
	if req.Context().Value(immediateKey{}) != nil {
		req.Header.Set(immediateHeader, "1")
	}

	var connected atomic.Pointer[time.Time]
	trace := &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) { connected.Store(new(time.Now())) }}
	ctx := httptrace.WithClientTrace(req.Context(), trace)
	resp, err := c.http.RoundTrip(req.WithContext(ctx))
	if isTLSRejection(err) {
		return nil, pb.Errorf(pb.Reason_REASON_UNAUTHENTICATED, "%v", err)
	}
	if err != nil {
		if connected.Load() == nil && req.Context().Err() == nil {
			return nil, notSentError{err}
		}
		return resp, err
	}

	if resp.StatusCode == http.StatusOK {
		c.latency.observe(time.Since(*connected.Load()))
		return resp, nil
	}
	if resp.Header.Get("Lkactor-Reason") != "" {
		return resp, nil
	}
	_ = resp.Body.Close()
	return nil, statusError(resp)
}

func (c *conn) authorize(header http.Header) {
	if c.apiKey != "" {
		header.Set("Authorization", "Bearer "+c.apiKey)
	}
}

// statusError interprets an HTTP error that comes from a proxy or the server's HTTP layer.
func statusError(resp *http.Response) error {
	switch code := resp.StatusCode; {
	case code == http.StatusBadRequest && resp.Proto == "HTTP/1.0":
		// This is how net/http responds to plaintext on a TLS port.
		return pb.Errorf(pb.Reason_REASON_UNAUTHENTICATED, "the server requires TLS")
	case code == http.StatusUnauthorized, code == http.StatusForbidden:
		return pb.Errorf(pb.Reason_REASON_UNAUTHENTICATED, "HTTP status %s", resp.Status)
	case code == http.StatusRequestEntityTooLarge:
		return pb.Errorf(pb.Reason_REASON_LIMIT_EXCEEDED, "HTTP status %s", resp.Status)
	case code == http.StatusTooManyRequests:
		return pb.Errorf(pb.Reason_REASON_NOT_LOGGED, "HTTP status %s", resp.Status)
	case code == http.StatusNotFound:
		return ErrIncompatible
	}
	// Even after 502 or 503, the proxy may have passed the request on.
	return fmt.Errorf("HTTP status %s", resp.Status)
}

// ErrIncompatible means that an endpoint lacks the method that was called.
var ErrIncompatible = &pb.Error{Message: "the endpoint is not a compatible lkactor server: HTTP status 404"}

// certificateAlerts are the TLS alerts that reject a certificate (RFC 8446, section 6.2).
var certificateAlerts = []tls.AlertError{
	42,  // bad_certificate
	43,  // unsupported_certificate
	44,  // certificate_revoked
	45,  // certificate_expired
	46,  // certificate_unknown
	48,  // unknown_ca
	116, // certificate_required
}

// isTLSRejection reports whether either side of a TLS handshake rejected the other.
func isTLSRejection(err error) bool {
	if _, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return true
	}
	if header, ok := errors.AsType[tls.RecordHeaderError](err); ok {
		return header.Conn != nil // the server does not speak TLS
	}
	netErr, ok := errors.AsType[*net.OpError](err)
	if !ok || netErr.Op != "remote error" {
		return false
	}
	// A received alert has an unexported type, which prints like the AlertError of the same number.
	return slices.ContainsFunc(certificateAlerts, func(alert tls.AlertError) bool {
		return alert.Error() == netErr.Err.Error()
	})
}

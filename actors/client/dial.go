package client

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"
	"sync"
	"time"

	"connectrpc.com/connect"

	"github.com/leasekeeper/lkactor/sequencer/pb"
	"github.com/leasekeeper/lkactor/sequencer/pb/pbconnect"
)

const (
	connectTimeout   = 5 * time.Second // for the TCP handshake, and again for the TLS handshake
	pingTimeout      = 3 * time.Second // of silence before an HTTP/2 ping, and again for its reply
	idleTimeout      = 30 * time.Second
	maxIdleConns     = 64 // per endpoint
	maxResponseBytes = 64 << 20
)

// Config configures [Dial].
type Config struct {
	// Endpoints lists the members of one cluster as "host:port". The client starts with the first
	// and moves on whenever a member fails or is slow to respond.
	Endpoints []string
	// TLS enables TLS if it is not nil. It may include a client certificate.
	TLS *tls.Config
	// APIKey authenticates the user. It requires TLS unless all endpoints are loopback addresses.
	APIKey string
}

func (cfg Config) validate() error {
	if len(cfg.Endpoints) == 0 {
		return errors.New("no endpoints")
	}
	if strings.ContainsFunc(cfg.APIKey, func(r rune) bool { return r < ' ' }) {
		return errors.New("the API key contains a newline or other control character")
	}
	for _, address := range cfg.Endpoints {
		host, port, err := net.SplitHostPort(address)
		if err != nil || port == "" || strings.ContainsAny(address, "/ ") {
			return fmt.Errorf("endpoint %q must have the form host:port", address)
		}
		if cfg.APIKey != "" && cfg.TLS == nil && host != "localhost" && !net.ParseIP(host).IsLoopback() {
			return fmt.Errorf("sending an API key to %s requires TLS", address)
		}
	}
	return nil
}

// Dial returns a Client for a server or cluster. It retries until a member responds or ctx is done,
// but fails at once with [ErrPermissionDenied] if credentials or certificates are rejected. ctx
// limits only this call; the caller must close the client.
func Dial(ctx context.Context, cfg Config) (*Client, error) {
	if err := cfg.validate(); err != nil {
		return nil, fmt.Errorf("dial: %w: %w", ErrInvalidArgument, err)
	}
	n := newNetwork(cfg)
	c := New(n)
	c.network = n
	probe := &pb.Request{Op: &pb.Request_ListEvents{ListEvents: &pb.ListEventsRequest{}}}
	if _, err := c.newCall(c.ctx, probe, minRetryAfter).run(ctx); err != nil {
		n.close()
		return nil, fmt.Errorf("dial %s: %w", strings.Join(cfg.Endpoints, ","), err)
	}
	return c, nil
}

// network is the Transport of a dialed client. It sends all requests to one endpoint at a time.
type network struct {
	http       *http.Transport
	endpoints  []endpoint
	requests   *batcher
	keepAlives *batcher // separate, so that a backlog of other requests cannot expire a session
	cancel     context.CancelFunc
	wg         sync.WaitGroup

	mu      sync.Mutex
	current int       // index in endpoints
	since   time.Time // when current last changed
}

func newNetwork(cfg Config) *network {
	// Plaintext connections use HTTP/1.1, which needs less CPU. With TLS, HTTP/2 saves handshakes.
	n := &network{http: &http.Transport{
		DialContext:         (&net.Dialer{Timeout: connectTimeout}).DialContext,
		TLSClientConfig:     cfg.TLS.Clone(),
		TLSHandshakeTimeout: connectTimeout,
		ForceAttemptHTTP2:   true,
		HTTP2:               &http.HTTP2Config{SendPingTimeout: pingTimeout, PingTimeout: pingTimeout},
		IdleConnTimeout:     idleTimeout,
		MaxIdleConnsPerHost: maxIdleConns,
		DisableCompression:  true,
	}}
	scheme := "http://"
	if cfg.TLS != nil {
		scheme = "https://"
	}
	httpClient := authClient{n.http, cfg.APIKey}
	opts := connect.WithClientOptions(
		connect.WithAcceptCompression("gzip", nil, nil),
		connect.WithReadMaxBytes(maxResponseBytes),
	)
	for _, address := range cfg.Endpoints {
		n.endpoints = append(n.endpoints, endpoint{
			locks: pbconnect.NewLockServiceClient(httpClient, scheme+address, opts),
			admin: pbconnect.NewAdminServiceClient(httpClient, scheme+address, opts),
		})
	}
	ctx, cancel := context.WithCancel(context.Background())
	n.cancel, n.requests, n.keepAlives = cancel, n.startBatcher(ctx), n.startBatcher(ctx)
	return n
}

func (n *network) close() {
	n.cancel()
	n.wg.Wait()
	n.http.CloseIdleConnections()
}

func (n *network) endpoint() endpoint {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.endpoints[n.current]
}

// failOver moves on to the next endpoint because of an attempt that was sent at the given time.
// Attempts that predate the last move do not count, so concurrent failures skip only one endpoint.
func (n *network) failOver(sent time.Time) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if !sent.Before(n.since) {
		n.current, n.since = (n.current+1)%len(n.endpoints), time.Now()
	}
}

// RoundTrip implements [Transport].
func (n *network) RoundTrip(ctx context.Context, req *pb.Request) (resp *pb.Response, err error) {
	size, invalid := encodedSize(req)
	if invalid != nil {
		return invalid.Response(), nil
	}
	sent := time.Now()
	switch req.Op.(type) {
	case *pb.Request_KeepAlive:
		resp, err = n.keepAlives.roundTrip(ctx, req, size)
	case *pb.Request_OpenSession, *pb.Request_CloseSession, *pb.Request_Acquire, *pb.Request_CancelAcquire,
		*pb.Request_Renew, *pb.Request_Release, *pb.Request_Write, *pb.Request_Delete:
		resp, err = n.requests.roundTrip(ctx, req, size)
	default: // not batched, because the response can be large
		resp, err = n.endpoint().unary(ctx, req)
	}
	if err != nil {
		if rejection := rejectionOf(err); rejection != nil {
			resp, err = rejection.Response(), nil
		}
	}
	switch resp.GetError().GetReason() {
	case pb.Reason_REASON_NOT_LOGGED, pb.Reason_REASON_OUTCOME_UNKNOWN, pb.Reason_REASON_STOPPED,
		pb.Reason_REASON_UNAUTHENTICATED:
		n.failOver(sent)
	default:
		// A caller that times out before its first retry must also get past a frozen member.
		if err != nil && (ctx.Err() == nil || !mayPark(req) && time.Since(sent) >= minRetryAfter) {
			n.failOver(sent)
		}
	}
	return resp, err
}

// mayPark reports whether a healthy server may delay its response to req.
func mayPark(req *pb.Request) bool { return req.GetAcquire() != nil || req.GetListEvents() != nil }

// authClient is a connect.HTTPClient that adds the API key, if any. It never follows redirects.
type authClient struct {
	transport http.RoundTripper
	apiKey    string
}

func (c authClient) Do(req *http.Request) (*http.Response, error) {
	if c.apiKey != "" {
		req.Header.Set("Authorization", "Bearer "+c.apiKey)
	}
	resp, err := c.transport.RoundTrip(req)
	// This is how net/http responds to plaintext on a TLS port.
	if err == nil && resp.StatusCode == http.StatusBadRequest && resp.Proto == "HTTP/1.0" {
		_ = resp.Body.Close()
		return nil, pb.Errorf(pb.Reason_REASON_UNAUTHENTICATED, "the server requires TLS")
	}
	return resp, err
}

package transport

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/leasekeeper/lkactor/actors/internal/resolve"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// A RoundTripper makes single attempts. See client.Transport for its contract.
type RoundTripper interface {
	RoundTrip(ctx context.Context, req *pb.Request) (*pb.Response, error)
}

// An Engine is a service in this process. Without a journal, it loses no request or response.
type Engine interface {
	RoundTripper
	// RoundTripUntil is like RoundTrip, but also fails once abort is closed.
	RoundTripUntil(ctx context.Context, abort <-chan struct{}, req *pb.Request) (*pb.Response, error)
}

// A Client sends requests to one service. It is safe for concurrent use.
type Client struct {
	// Engine may be set before the first call, if the service is an engine without a journal.
	Engine Engine

	direct  RoundTripper // nil for a dialed client
	network *network     // nil unless the client was dialed
	ctx     context.Context
	cancel  context.CancelCauseFunc
}

// New returns a Client that reaches a single engine through t.
func New(t RoundTripper) *Client {
	ctx, cancel := context.WithCancelCause(context.Background())
	return &Client{direct: t, ctx: ctx, cancel: cancel}
}

// A Dialer connects to a server or cluster. The zero value behaves as client.Dial describes.
type Dialer struct {
	// AnyMember settles for a member without a leader. Such a member delays its answer, so the next
	// one is preferred if it has a leader.
	AnyMember bool
	// Resolver, if set, replaces the system's DNS and network.
	Resolver *resolve.Dialer
}

// Dial returns a Client once a member has responded. The caller must close it.
func (d Dialer) Dial(ctx context.Context, cfg Config) (*Client, error) {
	if err := cfg.validate(); err != nil {
		return nil, fmt.Errorf("dial: %w: %w", ErrInvalidArgument, err)
	}
	resolver := cmp.Or(d.Resolver, &resolve.Dialer{Verified: cfg.TLS != nil})
	c := New(nil)
	c.network = newNetwork(c.ctx, cfg, resolver)
	c.network.anyMember = d.AnyMember
	if _, err := c.verifiedConn(ctx); err != nil {
		c.Close()
		if c.network.onlyRejected() {
			err = wrapAsRejection(err)
		}
		return nil, fmt.Errorf("dial %s: %w", strings.Join(cfg.Endpoints, ","), err)
	}
	return c, nil
}

// Close cancels the client's context with [ErrClosed], and closes its connections.
func (c *Client) Close() {
	c.cancel(ErrClosed)
	if c.network != nil {
		c.network.close()
	}
}

// Context returns a context that Close cancels.
func (c *Client) Context() context.Context { return c.ctx }

// Dialed reports whether the client comes from a [Dialer].
func (c *Client) Dialed() bool { return c.network != nil }

// Do runs a [Call] with the longest retry interval. The call ends when the client is closed.
func (c *Client) Do(ctx context.Context, req *pb.Request) (*pb.Response, error) {
	if req.GetOp() == nil {
		return nil, fmt.Errorf("%w: the request is empty; set its Op", ErrInvalidArgument)
	}
	call := c.NewCall(c.ctx, req, MaxRetryAfter)
	call.Parked = cmp.Or(req.GetListEvents().GetPollTimeout(), req.GetAcquire().GetPollTimeout()).AsDuration()
	r, err := call.Run(ctx)
	return r.Response, err
}

// Latency returns the time of the fastest response so far, or 0 unless the client was dialed.
func (c *Client) Latency() time.Duration {
	if c.network == nil {
		return 0
	}
	return c.network.latency.get()
}

// FailoverTime returns how long a call needs to get past a silent member: the wait for that member,
// and then a new connection and another member's answer, with one lost packet.
func FailoverTime(latency time.Duration) time.Duration {
	return MaxRetryAfter + retransmitTimeout + 4*latency
}

package client_test

import (
	"context"
	"crypto/tls"
	"net"
	"sync/atomic"
	"testing"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/internal/resolve"
	"github.com/leasekeeper/lkactor/actors/plumbing/transport"
	"github.com/leasekeeper/lkactor/actors/server"
)

// A pipeNetwork is a listener that works in a bubble, and can drop what its clients send.
type pipeNetwork struct {
	ctx    context.Context // ends Accept
	conns  chan net.Conn
	toDrop atomic.Int64 // how many of the next writes are lost
}

func (n *pipeNetwork) Accept() (net.Conn, error) {
	select {
	case conn := <-n.conns:
		return conn, nil
	case <-n.ctx.Done():
		return nil, net.ErrClosed
	}
}

func (*pipeNetwork) Close() error { return nil }

func (*pipeNetwork) Addr() net.Addr { return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 1} }

func (n *pipeNetwork) dial(context.Context, string) (net.Conn, error) {
	near, far := net.Pipe()
	select {
	case n.conns <- far:
		return lossyConn{near, &n.toDrop}, nil
	case <-n.ctx.Done():
		return nil, net.ErrClosed
	}
}

type lossyConn struct {
	net.Conn
	toDrop *atomic.Int64
}

func (c lossyConn) Write(p []byte) (int, error) {
	if c.toDrop.Add(-1) >= 0 {
		return len(p), nil
	}
	return c.Conn.Write(p)
}

// dialWithHangingReload returns a client whose Reload blocks until the test ends. If the client
// holds a mutex meanwhile, the fake clock stops, and the test times out.
func dialWithHangingReload(t *testing.T, engine *actors.Engine) (*client.Client, *pipeNetwork) {
	network := &pipeNetwork{ctx: t.Context(), conns: make(chan net.Conn)}
	srv := server.New(engine, server.Config{})
	go srv.Serve(network)
	t.Cleanup(func() { _ = srv.Close() })

	var reloads atomic.Int32
	t.Cleanup(func() { wantEqual(t, "Reload was called", reloads.Load() > 0, true) })
	dialer := transport.Dialer{Resolver: &resolve.Dialer{DialIP: network.dial}}
	dialed, err := dialer.Dial(t.Context(), transport.Config{
		Endpoints: []string{network.Addr().String()},
		Reload: func() (*tls.Config, string, error) {
			reloads.Add(1)
			<-t.Context().Done()
			return nil, "", nil
		},
	})
	check(t, err)
	c := client.NewDialed(dialed)
	t.Cleanup(func() { _ = c.Close() })
	return c, network
}

func TestCutOffJobIsCanceledWhileReloadHangs(t *testing.T) {
	inBubble(t, func(t *testing.T, engine *actors.Engine, other *client.Client) {
		c, network := dialWithHangingReload(t, engine)
		err := run(t.Context(), c, claims("L"), func(ctx context.Context, _ *client.Group) error {
			network.toDrop.Store(1 << 30)
			defer network.toDrop.Store(0)
			acquire(t, open(t, other, "successor"), "L")
			wantError(t, context.Cause(ctx), client.ErrLeaseLost)
			return nil
		})
		wantError(t, err, client.ErrLeaseLost)
	})
}

func TestJobSurvivesALostRequestWhileReloadHangs(t *testing.T) {
	inBubble(t, func(t *testing.T, engine *actors.Engine, _ *client.Client) {
		c, network := dialWithHangingReload(t, engine)
		check(t, run(t.Context(), c, claims("L"), func(ctx context.Context, _ *client.Group) error {
			network.toDrop.Store(1)
			sleep(ctx, 3*defaultTTL)
			return context.Cause(ctx)
		}))
	})
}

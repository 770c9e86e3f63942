package client

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"path"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"connectrpc.com/connect"

	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// A fakeMember is an HTTP server whose connections are pipes, so that it works on the clock of a
// bubble. It answers every unary RPC with an empty message, unless the test has set a handler.
type fakeMember struct {
	start    time.Time
	accepted chan net.Conn
	closed   chan struct{}
	conns    atomic.Int32 // that are open
	down     atomic.Bool  // it refuses new connections

	mu       sync.Mutex
	handlers map[string]http.HandlerFunc // by the name of the RPC
	times    map[string][]time.Duration  // since start
}

// The RPC that probes a member.
const probeRPC = "ListEvents"

func newFakeMember(t *testing.T) *fakeMember {
	m := &fakeMember{
		start:    time.Now(),
		accepted: make(chan net.Conn),
		closed:   make(chan struct{}),
		handlers: make(map[string]http.HandlerFunc),
		times:    make(map[string][]time.Duration),
	}
	server := &http.Server{Handler: m, ConnState: func(_ net.Conn, state http.ConnState) {
		if state == http.StateClosed {
			m.conns.Add(-1)
		}
	}}
	go server.Serve(m)
	t.Cleanup(func() {
		_ = server.Close()
		time.Sleep(time.Minute) // for the handlers and batches that are still waiting
	})
	return m
}

func (m *fakeMember) Accept() (net.Conn, error) {
	select {
	case c := <-m.accepted:
		m.conns.Add(1)
		return c, nil
	case <-m.closed:
		return nil, net.ErrClosed
	}
}

func (m *fakeMember) Close() error {
	close(m.closed)
	return nil
}

func (*fakeMember) Addr() net.Addr { return &net.UnixAddr{} }

// attach makes c connect to the member. It must be called before c is used.
func (m *fakeMember) attach(c *conn) {
	c.http.Proxy = nil
	c.dial = func(context.Context, string, string) (net.Conn, error) {
		if m.down.Load() {
			return nil, errRefused
		}
		near, far := net.Pipe()
		select {
		case m.accepted <- far:
			return near, nil
		case <-m.closed:
			return nil, errRefused
		}
	}
}

func (m *fakeMember) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	rpc := path.Base(r.URL.Path)
	m.mu.Lock()
	m.times[rpc] = append(m.times[rpc], time.Since(m.start))
	handle := m.handlers[rpc]
	m.mu.Unlock()
	if handle == nil {
		handle = answerAfter(0)
	}
	handle(w, r)
}

// on passes the later calls of an RPC to handle. If that is nil, they succeed.
func (m *fakeMember) on(rpc string, handle http.HandlerFunc) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.handlers[rpc] = handle
}

// once is like on for a single call.
func (m *fakeMember) once(rpc string, handle http.HandlerFunc) {
	m.on(rpc, func(w http.ResponseWriter, r *http.Request) {
		m.on(rpc, nil)
		handle(w, r)
	})
}

// calls waits for the bubble to be idle, and returns when the calls of an RPC arrived.
func (m *fakeMember) calls(rpc string) []time.Duration {
	synctest.Wait()
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Clone(m.times[rpc])
}

// wantCalls checks the result of calls, written as in "[0s 2s]".
func (m *fakeMember) wantCalls(t *testing.T, rpc, want string) {
	t.Helper()
	if got := fmt.Sprint(m.calls(rpc)); got != want {
		t.Errorf("%s was called at %s, want %s", rpc, got, want)
	}
}

// never is longer than any test.
const never = 24 * time.Hour

func answerAfter(d time.Duration) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body) // only then does the server notice that the client has left
		if sleep(r.Context(), d) {
			w.Header().Set("Content-Type", "application/proto")
		}
	}
}

// answerBatch answers a batch of one request.
func answerBatch(w http.ResponseWriter, r *http.Request) {
	answer := func(_ context.Context, _ *pb.BatchRequest, out *connect.ServerStream[pb.BatchResponse]) error {
		return out.Send(&pb.BatchResponse{Items: []*pb.BatchResponse_Item{{Response: new(pb.Response)}}})
	}
	connect.NewServerStreamHandlerSimple(r.URL.Path, answer).ServeHTTP(w, r)
}

func answerStatus(code int) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Location", "/elsewhere")
		w.WriteHeader(code)
	}
}

func answerError(rejection *pb.Error) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		detail, _ := connect.NewErrorDetail(rejection)
		err := connect.NewError(connect.CodeUnavailable, rejection)
		err.AddDetail(detail)
		w.Header().Set("Lkactor-Reason", rejection.Reason.String())
		_ = connect.NewErrorWriter().Write(w, r, err)
	}
}

func answerReason(reason pb.Reason) http.HandlerFunc {
	return answerError(pb.Errorf(reason, "injected"))
}

// withMembers runs a test in a bubble, with a client that has dialed three members. It uses the
// first one, and would try the others in order.
func withMembers(t *testing.T, test func(*testing.T, *Client, []*fakeMember)) {
	synctest.Test(t, func(t *testing.T) {
		members := []*fakeMember{newFakeMember(t), newFakeMember(t), newFakeMember(t)}
		var attached sync.Map
		c := newClient(nil)
		c.network = connectWith(t, threeMembers, func(c *conn, ctx context.Context) error {
			if _, known := attached.LoadOrStore(c, true); !known {
				members[c.route].attach(c)
			}
			return c.probe(ctx)
		})
		defer c.Close()
		test(t, c, members)
	})
}

func within(t *testing.T, d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), d)
	t.Cleanup(cancel)
	return ctx
}

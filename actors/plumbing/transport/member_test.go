package transport

import (
	"context"
	"errors"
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

	"github.com/leasekeeper/lkactor/actors/internal/resolve"
	"github.com/leasekeeper/lkactor/actors/internal/timing"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// A fakeMember is an HTTP server whose connections are pipes, so that it works on the clock of a
// bubble. It answers every unary RPC with an empty message, unless the test has set a handler.
type fakeMember struct {
	start    time.Time
	accepted chan net.Conn
	closed   chan struct{}
	conns    atomic.Int32  // that are open
	down     atomic.Bool   // it refuses new connections
	dark     atomic.Bool   // it ignores them
	numbered atomic.Int32  // the number of the latest connection
	dropped  atomic.Int32  // the connections up to this number are silent
	distance time.Duration // a round trip; it must be set before the first dial

	mu       sync.Mutex
	handlers map[string]http.HandlerFunc // by the name of the RPC
	times    map[string][]time.Duration  // since start
}

const (
	probeRPC = "ListEvents"
	anyRPC   = "*"    // has the handler for the RPCs that have none of their own
	dials    = "dial" // is recorded like an RPC
)

var errRefused = errors.New("connection refused")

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
	server.ConnContext = func(ctx context.Context, _ net.Conn) context.Context {
		return context.WithValue(ctx, connNumberKey{}, m.numbered.Add(1))
	}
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

func (m *fakeMember) dial(ctx context.Context, _ string) (net.Conn, error) {
	m.record(dials)
	if m.dark.Load() {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	if m.down.Load() {
		return nil, errRefused
	}
	time.Sleep(2 * m.distance) // for TCP and TLS
	near, far := net.Pipe()
	select {
	case m.accepted <- far:
		return near, nil
	case <-m.closed:
		return nil, errRefused
	}
}

// record notes the time of a call, and returns its handler.
func (m *fakeMember) record(rpc string) http.HandlerFunc {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.times[rpc] = append(m.times[rpc], time.Since(m.start))
	if handle := m.handlers[rpc]; handle != nil {
		return handle
	}
	return m.handlers[anyRPC]
}

type connNumberKey struct{}

// dropConns makes the open connections silent, as a firewall does that has forgotten them.
func (m *fakeMember) dropConns() { m.dropped.Store(m.numbered.Load()) }

// goDark makes the member silent, also for new connections.
func (m *fakeMember) goDark() {
	m.dark.Store(true)
	m.dropConns()
}

func (m *fakeMember) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	handle := m.record(path.Base(r.URL.Path))
	switch {
	case r.Context().Value(connNumberKey{}).(int32) <= m.dropped.Load():
		handle = answerAfter(never)
	case handle == nil && path.Base(r.URL.Path) == "Batch":
		handle = answerBatch
	case handle == nil:
		handle = answerAfter(0)
	}
	time.Sleep(m.distance)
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
		if timing.Sleep(r.Context(), d) {
			w.Header().Set("Content-Type", "application/proto")
		}
	}
}

// answerBatch answers every request of a batch with an empty response.
func answerBatch(w http.ResponseWriter, r *http.Request) {
	answer := func(_ context.Context, in *pb.BatchRequest, out *connect.ServerStream[pb.BatchResponse]) error {
		batch := new(pb.BatchResponse)
		for i := range in.Requests {
			batch.Items = append(batch.Items, &pb.BatchResponse_Item{Index: uint32(i), Response: new(pb.Response)})
		}
		return out.Send(batch)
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

// A fakeCluster gives its members their addresses in the order in which they are first dialed. So
// although a client shuffles the endpoints, it uses the members in order.
type fakeCluster struct {
	members   []*fakeMember
	cfg       Config
	resolver  resolve.Dialer
	anyMember bool

	mu        sync.Mutex
	addresses []string // of the members that have been dialed
}

func newFakeCluster(t *testing.T, size int) *fakeCluster {
	f := new(fakeCluster)
	for i := range size {
		f.members = append(f.members, newFakeMember(t))
		f.cfg.Endpoints = append(f.cfg.Endpoints, fmt.Sprintf("127.0.0.%d:1", i+1))
	}
	f.resolver.DialIP = func(ctx context.Context, address string) (net.Conn, error) {
		return f.member(address).dial(ctx, address)
	}
	return f
}

func (f *fakeCluster) member(address string) *fakeMember {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !slices.Contains(f.addresses, address) {
		f.addresses = append(f.addresses, address)
	}
	return f.members[slices.Index(f.addresses, address)]
}

func (f *fakeCluster) dial(ctx context.Context) (*Client, error) {
	return Dialer{AnyMember: f.anyMember, Resolver: &f.resolver}.Dial(ctx, f.cfg)
}

// connect returns a client that is closed when the test ends.
func (f *fakeCluster) connect(t *testing.T) *Client {
	t.Helper()
	c, err := f.dial(within(t, time.Minute))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	for _, r := range c.network.routes {
		f.member(r.endpoint.address)
	}
	return c
}

// withMembers runs a test in a bubble, with a client that has dialed three members. It uses the
// first one, and would try the others in order.
func withMembers(t *testing.T, test func(*testing.T, *Client, []*fakeMember)) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeCluster(t, 3)
		test(t, f.connect(t), f.members)
	})
}

// countCalls returns how often the members together have received an RPC.
func countCalls(members []*fakeMember, rpc string) (n int) {
	for _, m := range members {
		n += len(m.calls(rpc))
	}
	return n
}

func within(t *testing.T, d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), d)
	t.Cleanup(cancel)
	return ctx
}

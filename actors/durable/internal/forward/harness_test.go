package forward

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/uuid"

	"github.com/leasekeeper/lkactor/actors/durable/internal/member"
	"github.com/leasekeeper/lkactor/actors/durable/internal/node"
	"github.com/leasekeeper/lkactor/actors/durable/internal/peer"
	"github.com/leasekeeper/lkactor/sequencer"
	"github.com/leasekeeper/lkactor/sequencer/access"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

var (
	leader   = member.Member{ID: 1, Name: "a", Address: "a:1", Voter: true}
	follower = member.Member{ID: 2, Name: "b", Address: "b:1", Voter: true}
)

// A pipeNetwork is an in-memory peer.Network with one listener, which is the network itself.
type pipeNetwork struct {
	conns  chan net.Conn
	once   sync.Once
	dials  atomic.Int64
	frozen atomic.Bool // the listener's side sends nothing
}

func (n *pipeNetwork) Listen(string) (net.Listener, error) { return n, nil }

func (*pipeNetwork) LookupHost(_ context.Context, host string) ([]string, error) {
	return []string{host}, nil
}

func (n *pipeNetwork) Dial(context.Context, string) (net.Conn, error) {
	n.dials.Add(1)
	client, server := net.Pipe()
	n.conns <- freezableConn{server, n}
	return client, nil
}

func (n *pipeNetwork) Accept() (net.Conn, error) {
	if conn, ok := <-n.conns; ok {
		return conn, nil
	}
	return nil, net.ErrClosed
}

func (n *pipeNetwork) Close() error {
	n.once.Do(func() { close(n.conns) })
	return nil
}

func (*pipeNetwork) Addr() net.Addr { return new(net.TCPAddr) }

type freezableConn struct {
	net.Conn
	network *pipeNetwork
}

func (c freezableConn) Write(b []byte) (int, error) {
	if c.network.frozen.Load() {
		return len(b), nil
	}
	return c.Conn.Write(b)
}

// A harness is a follower with a link to a leader, in a synctest bubble. The test plays the
// leader's sequencer. At its end, every call must have been answered exactly once.
type harness struct {
	*Forwarder
	t       *testing.T
	network *pipeNetwork
	server  *peer.Server
	link    atomic.Pointer[peer.Conn]
	table   atomic.Pointer[member.Table]
	view    atomic.Pointer[node.View]
	endView context.CancelFunc
	sent    []*sentCall

	mu       sync.Mutex
	accepted [][]*sequencer.Call
	onAccept func() error // if set, it supplies the result of accept
}

func newHarness(t *testing.T) *harness {
	h := &harness{t: t, network: &pipeNetwork{conns: make(chan net.Conn)}, endView: func() {}}
	h.table.Store(&member.Table{Members: []member.Member{leader, follower}})
	h.setLeader(leader)
	cluster := uuid.New()
	config := peer.Config{
		Self:    leader,
		Cluster: func() uuid.UUID { return cluster },
		Members: h.table.Load,
		Network: h.network,
		Timeout: time.Second,
		Logger:  slog.New(slog.DiscardHandler),
	}
	var err error
	h.server, err = peer.Listen(leader.Address, config)
	if err != nil {
		t.Fatal(err)
	}
	Register(h.server, h.accept)
	h.server.Start(func(err error) { t.Error(err) })

	config.Self = follower
	link, err := peer.NewDialer(config).Dial(t.Context(), leader)
	if err != nil {
		t.Fatal(err)
	}
	h.link.Store(link)
	h.Forwarder = New(Config{Self: follower.ID, View: h.view.Load, Conn: h.conn, Quota: access.EngineQuota()})
	synctest.Wait()

	t.Cleanup(func() {
		link.Close()
		h.server.Close()
		h.endView()
		time.Sleep(time.Minute)
		for i, call := range h.sent {
			if n := call.replies.Load(); n != 1 {
				t.Errorf("call %d was answered %d times", i, n)
			}
		}
	})
	return h
}

func (h *harness) conn(uint64) (*peer.Conn, error) {
	if link := h.link.Load(); link != nil {
		return link, nil
	}
	return nil, errors.New("no link")
}

// setLeader replaces the follower's view.
func (h *harness) setLeader(m member.Member) {
	ctx, cancel := context.WithCancel(context.Background())
	h.view.Store(&node.View{Leader: m, Context: ctx})
	h.endView()
	h.endView = cancel
}

func (h *harness) accept(_ context.Context, calls []*sequencer.Call) error {
	h.mu.Lock()
	h.accepted = append(h.accepted, calls)
	onAccept := h.onAccept
	h.mu.Unlock()
	if onAccept != nil {
		return onAccept()
	}
	return nil
}

func (h *harness) setOnAccept(f func() error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.onAccept = f
}

// drain returns the batches that the leader has received since the last call.
func (h *harness) drain() [][]*sequencer.Call {
	synctest.Wait()
	h.mu.Lock()
	defer h.mu.Unlock()
	batches := h.accepted
	h.accepted = nil
	return batches
}

// receive checks that the leader has received one batch of n calls, or nothing if n is 0.
func (h *harness) receive(n int) []*sequencer.Call {
	h.t.Helper()
	batches := h.drain()
	if len(batches) != min(n, 1) {
		h.t.Fatalf("the leader received %d batches, want %d", len(batches), min(n, 1))
	}
	if n == 0 {
		return nil
	}
	if len(batches[0]) != n {
		h.t.Fatalf("the leader received %d calls, want %d", len(batches[0]), n)
	}
	return batches[0]
}

// A sentCall is a call on the follower, and what has happened to it.
type sentCall struct {
	sequencer.Call
	parks    atomic.Int64
	replies  atomic.Int64
	response atomic.Pointer[pb.Response]
}

// newCalls returns a call for each request. The user may be nil.
func newCalls(user *access.User, requests ...*pb.Request) []*sentCall {
	var calls []*sentCall
	for _, req := range requests {
		c := &sentCall{User: user, Request: req}
		c.Parked = func() { c.parks.Add(1) }
		c.Reply = func(resp *pb.Response) {
			c.response.Store(resp)
			c.replies.Add(1)
		}
		calls = append(calls, c)
	}
	return calls
}

func (h *harness) forwardCalls(sent []*sentCall) []*sentCall {
	h.t.Helper()
	var calls []*sequencer.Call
	for _, c := range sent {
		calls = append(calls, &c.Call)
	}
	if !h.Forward(calls) {
		h.t.Fatal("the calls were not forwarded")
	}
	h.sent = append(h.sent, sent...)
	synctest.Wait()
	return sent
}

// submit forwards requests without a user.
func (h *harness) submit(requests ...*pb.Request) []*sentCall {
	h.t.Helper()
	return h.forwardCalls(newCalls(nil, requests...))
}

// want checks the outcome of each call: "pending", "ok", or a reason without its prefix.
func (h *harness) want(calls []*sentCall, outcomes ...string) {
	h.t.Helper()
	synctest.Wait()
	for i, call := range calls {
		if got := call.outcome(); got != outcomes[i] {
			h.t.Errorf("call %d: got %s (%v), want %s", i, got, call.response.Load().GetError(), outcomes[i])
		}
	}
}

func (c *sentCall) outcome() string {
	resp := c.response.Load()
	switch {
	case resp == nil:
		return "pending"
	case resp.GetError() == nil:
		return "ok"
	}
	return strings.TrimPrefix(resp.GetError().Reason.String(), "REASON_")
}

func readRequest() *pb.Request {
	return &pb.Request{Op: &pb.Request_Read{Read: &pb.ReadRequest{Lock: "L", Key: "k"}}}
}

func writeRequest(value string) *pb.Request {
	return &pb.Request{Op: &pb.Request_Write{Write: &pb.WriteRequest{Lock: "L", Key: "k", Token: 1, Value: value}}}
}

func keepAliveRequest(session string) *pb.Request {
	return &pb.Request{Op: &pb.Request_KeepAlive{KeepAlive: &pb.KeepAliveRequest{SessionId: session}}}
}

// answer answers calls on the leader with a value. Package forward does not match a response's type
// to its request.
func answer(value string, calls ...*sequencer.Call) {
	for _, call := range calls {
		call.Reply(&pb.Response{Result: &pb.Response_Read{Read: &pb.ReadResponse{Value: &value}}})
	}
}

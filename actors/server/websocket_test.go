package server

import (
	"context"
	"crypto/tls"
	"errors"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coder/websocket"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/server/internal/memory"
	"github.com/leasekeeper/lkactor/sequencer/access"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// A socketUser is like byRole, but counts what it authenticates on WebSockets, and can be changed.
type socketUser struct {
	messages atomic.Int64 // including handshakes
	key      atomic.Pointer[string]
}

func (u *socketUser) authenticate(r *http.Request) (*access.User, error) {
	if r.URL.Path == pb.WebSocketPath {
		u.messages.Add(1)
	}
	if key := u.key.Load(); key != nil {
		r = &http.Request{Header: http.Header{"Authorization": {"Bearer " + *key}}}
	}
	return byRole(r)
}

func (h *harness) dialWebSocket() (*websocket.Conn, *http.Response, error) {
	ws, resp, err := websocket.Dial(h.t.Context(), h.url()+pb.WebSocketPath,
		&websocket.DialOptions{HTTPClient: h.client, HTTPHeader: h.header})
	if err == nil {
		h.t.Cleanup(func() { ws.CloseNow() })
	}
	return ws, resp, err
}

// webSocket opens a WebSocket. send returns a response, or nil if the server has closed the socket.
func (h *harness) webSocket() (ws *websocket.Conn, send func(*pb.Request) *pb.Response) {
	ws, _, err := h.dialWebSocket()
	check(h.t, err)
	return ws, func(req *pb.Request) *pb.Response {
		data, _ := proto.Marshal(req)
		_ = ws.Write(h.t.Context(), websocket.MessageBinary, data)
		_, data, err := ws.Read(h.t.Context())
		resp := new(pb.Response)
		if err != nil || proto.Unmarshal(data, resp) != nil {
			return nil
		}
		return resp
	}
}

func acquireRequest(session string, seq uint64, lock string) *pb.Request {
	return &pb.Request{Op: &pb.Request_Acquire{Acquire: &pb.AcquireRequest{SessionId: session, Seq: seq, Lock: lock}}}
}

func keepAliveRequest(session string) *pb.Request {
	return &pb.Request{Op: &pb.Request_KeepAlive{KeepAlive: &pb.KeepAliveRequest{SessionId: session}}}
}

// dialSession returns a session of a new Go client, and a function that locks and unlocks once.
func dialSession(t *testing.T, address string, config *tls.Config) (c *client.Client, cycle func()) {
	c, err := client.Dial(t.Context(), client.Config{Endpoints: []string{address}, TLS: config, APIKey: "user"})
	check(t, err)
	t.Cleanup(func() { _ = c.Close() })
	s, err := c.NewSession(t.Context(), "job")
	check(t, err)
	var last client.Token
	return c, func() {
		t.Helper()
		l, err := s.Acquire(t.Context(), "L")
		check(t, err)
		if l.Token() != last+1 {
			t.Fatalf("token %d follows %d", l.Token(), last)
		}
		last = l.Token()
		check(t, l.Release(t.Context()))
	}
}

func TestBusyClientUsesAWebSocketUntilItIsClosed(t *testing.T) {
	t.Parallel()
	certificates := httptest.NewTestServer(t, nil)
	certificates.StartTLS()
	trust := &tls.Config{RootCAs: certificates.Client().Transport.(*http.Transport).TLSClientConfig.RootCAs}
	secure := &tls.Config{Certificates: certificates.TLS.Certificates, NextProtos: []string{"h2", "http/1.1"}}
	for _, config := range []*tls.Config{nil, trust} {
		var u socketUser
		l := listen(t)
		if config != nil {
			l = tls.NewListener(l, secure)
		}
		h := startOn(t, l, Config{Authenticate: u.authenticate})
		c, cycle := dialSession(t, h.address, config)
		cycle()
		if u.messages.Load() > 0 {
			t.Error("a single job has opened a WebSocket")
		}
		eventually(t, "requests on a WebSocket", func() bool { cycle(); return u.messages.Load() > 20 })

		check(t, c.Close())
		eventually(t, "the end of all connections", func() bool { return h.server.usageOf("user").conns.Load() == 0 })
	}
}

func TestClientGoesOnWhenItsWebSocketBreaks(t *testing.T) {
	t.Parallel()
	var u socketUser
	h := start(t, Config{Authenticate: u.authenticate})
	_, cycle := dialSession(t, h.address, nil)
	eventually(t, "requests on a WebSocket", func() bool { cycle(); return u.messages.Load() > 5 })
	h.server.conns.closeAll()
	cycle()
	cycle()
}

func TestProxyThatHindersWebSocketsFailsNoRequest(t *testing.T) {
	t.Parallel()
	for name, hinder := range map[string]http.HandlerFunc{
		"refuses":   http.NotFound,
		"hangs":     func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() },
		"redirects": func(w http.ResponseWriter, r *http.Request) { http.Redirect(w, r, "/other", http.StatusFound) },
	} {
		t.Run(name, func(t *testing.T) {
			h := start(t, Config{Authenticate: byRole})
			var dials atomic.Int64
			mux := http.NewServeMux()
			mux.Handle("/", httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: h.address}))
			mux.HandleFunc("/other", func(http.ResponseWriter, *http.Request) { t.Error("the client has followed a redirect") })
			mux.HandleFunc(pb.WebSocketPath, func(w http.ResponseWriter, r *http.Request) {
				dials.Add(1)
				hinder(w, r)
			})
			proxy := httptest.NewServer(mux)
			t.Cleanup(proxy.Close)
			_, cycle := dialSession(t, proxy.Listener.Addr().String(), nil)

			began := time.Now()
			eventually(t, "a dial", func() bool { cycle(); return dials.Load() > 0 })
			for range 30 {
				cycle()
			}
			if n := dials.Load(); n > 1+int64(time.Since(began)/(10*time.Second)) {
				t.Errorf("the client has dialed %d times", n)
			}
		})
	}
}

func TestWebSocketNeedsAKeyAndNoForeignOrigin(t *testing.T) {
	t.Parallel()
	secured := start(t, Config{Authenticate: byRole})
	local := start(t, Config{})
	for want, h := range map[int][]*harness{
		http.StatusUnauthorized: {secured, secured.as("wrong")},
		http.StatusForbidden:    {local.with("Origin", "http://example.com"), local.with("Origin", "null")},
	} {
		for _, h := range h {
			if _, resp, err := h.dialWebSocket(); err == nil || resp.StatusCode != want {
				t.Errorf("with %v: error %v, want status %d", h.header, err, want)
			}
		}
	}
}

func TestWebSocketChecksTheKeyAndRolesOfEachRequest(t *testing.T) {
	t.Parallel()
	var u socketUser
	h := start(t, Config{Authenticate: u.authenticate}).as("user:a/")
	id := h.open("job")
	_, send := h.webSocket()
	if resp := send(acquireRequest(id, 1, "a/L")); resp.GetAcquire().GetLease() == nil {
		t.Errorf("within the role: %v", resp)
	}
	if resp := send(acquireRequest(id, 2, "b/L")); resp.GetError().GetReason() != pb.Reason_REASON_PERMISSION_DENIED {
		t.Errorf("outside the role: %v", resp)
	}
	u.key.Store(new("viewer"))
	if resp := send(acquireRequest(id, 3, "a/M")); resp.GetError().GetReason() != pb.Reason_REASON_PERMISSION_DENIED {
		t.Errorf("after a change of roles: %v", resp)
	}
	u.key.Store(new("revoked"))
	if resp := send(keepAliveRequest(id)); resp != nil {
		t.Errorf("with a revoked key: %v", resp)
	}
}

func TestWebSocketRequestHasNothingOfThePreviousRequest(t *testing.T) {
	t.Parallel()
	h := start(t, Config{})
	_, send := h.webSocket()
	shared := acquireRequest(h.open("reader"), 1, "A")
	shared.GetAcquire().Mode = pb.Mode_MODE_SHARED
	send(shared)
	resp := send(acquireRequest(h.open("writer"), 1, "B"))
	if l := resp.GetAcquire().GetLease(); l == nil || l.Mode == pb.Mode_MODE_SHARED {
		t.Errorf("an exclusive acquire after a shared acquire: %v", resp)
	}
}

func TestWebSocketClosesOnAnyOtherMessage(t *testing.T) {
	t.Parallel()
	if pb.MaxWebSocketRequest > memory.SmallBytes {
		t.Error("a message may not fit into its user's memory")
	}
	h := start(t, Config{})
	id := h.hold("L")
	unknownField := keepAliveRequest(id)
	unknownField.GetKeepAlive().ProtoReflect().SetUnknown([]byte{0xf8, 0x07, 1})
	for name, req := range map[string]*pb.Request{
		"empty":         {},
		"a write":       {Op: &pb.Request_Write{Write: &pb.WriteRequest{Lock: "L", Key: "k", Value: "v", Token: 1}}},
		"too large":     keepAliveRequest(strings.Repeat("x", pb.MaxWebSocketRequest)),
		"unknown field": unknownField,
	} {
		if _, send := h.webSocket(); send(req) != nil {
			t.Errorf("%s: the server has responded", name)
		}
	}
}

func TestWebSocketCountsAsACallOnlyDuringARequest(t *testing.T) {
	t.Parallel()
	h := start(t, Config{Authenticate: byRole}).as("user")
	h.hold("L")
	id := h.open("waiter")
	usage := h.server.usageOf("user")
	calls := &usage.calls[mixedCall]
	ws, send := h.webSocket()
	send(keepAliveRequest(id))
	eventually(t, "no calls", func() bool { return calls.Load() == 0 && usage.calls[regularCall].Load() == 0 })

	go send(acquireRequest(id, 1, "L"))
	h.awaitWaiters("L", 1)
	if n := calls.Load(); n != 1 {
		t.Errorf("%d calls during a poll, want 1", n)
	}
	ws.CloseNow()
	h.call("CancelAcquire", `{"sessionId": %q, "seq": 1}`, id).ok()
	h.client.CloseIdleConnections()
	eventually(t, "the end of the poll and the connection", func() bool {
		return calls.Load() == 0 && usage.conns.Load() == 0 && usage.memory.Shared.Load() == 0
	})

	_, send = h.webSocket()
	calls.Add(1 << 20)
	if resp := send(keepAliveRequest(id)); resp != nil {
		t.Errorf("beyond the limit of calls: %v", resp)
	}
}

func TestWebSocketDelaysARejectionButNotTheNextRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := startOn(t, newPipeListener(), Config{Authenticate: func(r *http.Request) (*access.User, error) {
			user, err := byRole(r)
			user.Quota.Sessions = 1
			return user, err
		}}).as("user")
		id := h.hold("L")
		_, send := h.webSocket()
		for range 5 {
			h.server.usageOf("user").rejections.ReserveN(time.Now(), rejectionRate)
		}

		began := time.Now()
		resp := send(&pb.Request{Op: &pb.Request_OpenSession{OpenSession: &pb.OpenSessionRequest{Name: "second"}}})
		if took := time.Since(began); resp.GetError() == nil || took != maxRejectionDelay {
			t.Errorf("beyond the quota: %v after %v", resp, took)
		}
		began = time.Now()
		resp = send(keepAliveRequest(id))
		if took := time.Since(began); resp.GetKeepAlive() == nil || took != 0 {
			t.Errorf("the next request: %v after %v", resp, took)
		}
	})
}

func TestWebSocketIsRefusedBeyondTheLimitOfConnections(t *testing.T) {
	t.Parallel()
	h := start(t, Config{Authenticate: byRole}).as("user")
	h.server.usageOf("user").conns.Add(1 << 20)
	if _, _, err := h.dialWebSocket(); err == nil {
		t.Error("the server has accepted the WebSocket")
	}
}

func TestShutdownAnswersThePollOnAWebSocket(t *testing.T) {
	t.Parallel()
	h := start(t, Config{})
	h.hold("L")
	idle, _ := h.webSocket()
	_, send := h.webSocket()
	poll := acquireRequest(h.open("waiter"), 1, "L")
	poll.GetAcquire().PollTimeout = durationpb.New(20 * time.Second)
	answer := async(func() *pb.Response { return send(poll) })
	h.awaitWaiters("L", 1)

	check(t, h.server.Shutdown(t.Context()))
	if resp := <-answer; resp.GetError().GetReason() != pb.Reason_REASON_STOPPED {
		t.Errorf("response = %v, want STOPPED", resp)
	}
	if _, _, err := idle.Read(t.Context()); err == nil || errors.Is(err, context.Canceled) {
		t.Errorf("the idle socket was not closed: %v", err)
	}
}

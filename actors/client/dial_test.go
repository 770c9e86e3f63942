package client_test

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/admin"
	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/server"
	"github.com/leasekeeper/lkactor/sequencer/access"
	"github.com/leasekeeper/lkactor/sequencer/pb"
	"github.com/leasekeeper/lkactor/sequencer/pb/pbconnect"
)

func listen(t testing.TB) net.Listener {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	t.Cleanup(func() { _ = l.Close() })
	return l
}

// serve starts a server and returns its address.
func serve(t testing.TB, engine *actors.Engine, cfg server.Config) (string, *server.Server) {
	l := listen(t)
	srv := server.New(engine, cfg)
	go srv.Serve(l)
	t.Cleanup(func() { _ = srv.Close() })
	return l.Addr().String(), srv
}

// newProxy returns an unstarted proxy for address. It ignores requests that match stall.
func newProxy(t testing.TB, address string, stall func(*http.Request) bool) *httptest.Server {
	forward := &httputil.ReverseProxy{
		Rewrite:  func(r *httputil.ProxyRequest) { r.SetURL(&url.URL{Scheme: "http", Host: address}) },
		ErrorLog: log.New(io.Discard, "", 0),
	}
	proxy := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		r.Body = io.NopCloser(bytes.NewReader(body))
		if stall(r) {
			<-r.Context().Done()
			return
		}
		forward.ServeHTTP(w, r)
	}))
	proxy.Config.ErrorLog = forward.ErrorLog
	t.Cleanup(proxy.Close)
	return proxy
}

func dial(t testing.TB, endpoints ...string) *client.Client {
	c, err := client.Dial(t.Context(), client.Config{Endpoints: endpoints})
	check(t, err)
	t.Cleanup(func() { _ = c.Close() })
	return c
}

func dialNewServer(t testing.TB) *client.Client {
	address, _ := serve(t, startEngine(t), server.Config{})
	return dial(t, address)
}

func TestEmbeddedAndDialedClientsAgree(t *testing.T) {
	engine := startEngine(t)
	embedded := exerciseAPI(t, newClient(t, transportOf(engine).RoundTrip))
	for i, dialed := range exerciseAPI(t, dialNewServer(t)) {
		wantEqual(t, "error of the dialed client", dialed, embedded[i])
	}
}

// exerciseAPI makes every kind of request and returns the messages of the errors that it provokes.
func exerciseAPI(t *testing.T, c *client.Client) (messages []string) {
	ctx := t.Context()
	fails := func(err, want error) {
		t.Helper()
		wantError(t, err, want)
		detail, _ := errors.AsType[*pb.Error](err)
		messages = append(messages, fmt.Sprintln(err, detail.GetReason(), detail.GetField()))
	}
	a := open(t, c, "a", client.Metadata(map[string]string{"host": "h"}))
	b := open(t, c, "b")
	first := acquire(t, a, "A")
	check(t, first.Release(ctx))
	l := acquire(t, a, "A")
	held := acquire(t, b, "B")
	_, err := c.NewSession(ctx, "x", client.SessionTTL(time.Millisecond))
	fails(err, client.ErrInvalidArgument)
	_, err = a.Acquire(ctx, "")
	fails(err, client.ErrInvalidArgument)
	_, err = a.Acquire(ctx, "\xff")
	fails(err, client.ErrInvalidArgument)
	_, err = a.Acquire(ctx, "A")
	fails(err, client.ErrAlreadyHeld)
	_, err = b.Acquire(ctx, "A", client.NoWait())
	fails(err, client.ErrLocked)
	fails(l.Renew(ctx, -time.Second), client.ErrInvalidArgument)
	_, err = admin.New(c).GetSession(ctx, "unknown")
	fails(err, client.ErrSessionNotFound)

	check(t, c.Write(ctx, "A", "k", "v", l.Token()))
	fails(c.Write(ctx, "A", "k", "late", 1), client.ErrStaleToken)
	fails(c.Delete(ctx, "A", "k", 1), client.ErrStaleToken)
	err = c.Write(ctx, "A", "k", strings.Repeat("x", 5<<20), l.Token())
	wantError(t, err, client.ErrInvalidArgument)
	value, found, err := c.Read(ctx, "A", "k")
	wantEqual(t, "Read", fmt.Sprintln(value, found, err), "v true <nil>\n")
	check(t, c.Delete(ctx, "A", "k", l.Token()))
	value, found, err = c.Read(ctx, "A", "k")
	wantEqual(t, "Read", fmt.Sprintln(value, found, err), " false <nil>\n")

	waiting := enqueue(t, a, "B")
	chain, err := admin.New(c).GetWaitChain(ctx, a.ID())
	check(t, err)
	wantEqual(t, "metadata", chain.Links[0].Waiter.Session.Metadata["host"], "h")
	for lock, err := range admin.New(c).ContendedLocks(ctx, "") {
		check(t, err)
		wantEqual(t, "waiters", lock.WaiterCount, 1)
	}
	for s, err := range admin.New(c).Sessions(ctx, "a") {
		check(t, err)
		wantEqual(t, "WaitingFor", s.WaitingFor, "B")
	}
	third := open(t, c, "c")
	_, err = third.Acquire(ctx, "B", client.MaxQueue(1))
	fails(err, client.ErrLocked)
	_, err = b.Acquire(ctx, "A")
	fails(err, client.ErrDeadlock)
	_, err = admin.New(c).Revoke(ctx, "A", l.Token(), true)
	check(t, err)
	fails(l.Renew(ctx, time.Second), client.ErrRevoked)
	_, err = admin.New(c).RevokeSession(ctx, a.ID(), false)
	check(t, err)
	fails(<-waiting, client.ErrRevoked)
	fails(held.Release(ctx), client.ErrLeaseLost)
	fails(l.Release(ctx), client.ErrRevoked)
	check(t, c.Close())
	_, err = a.Acquire(ctx, "A")
	fails(err, client.ErrClosed)
	return messages
}

func TestDialRejectsInvalidConfig(t *testing.T) {
	for _, cfg := range []client.Config{
		{},
		{Endpoints: []string{"localhost"}},
		{Endpoints: []string{"localhost:"}},
		{Endpoints: []string{"localhost:1/path"}},
		{Endpoints: []string{"http://localhost"}},
		{Endpoints: []string{"localhost:1"}, APIKey: "key\n"},
		{Endpoints: []string{"localhost:1", "192.0.2.1:1"}, APIKey: "key"},
	} {
		_, err := client.Dial(t.Context(), cfg)
		wantError(t, err, client.ErrInvalidArgument)
	}
}

func TestDialAuthentication(t *testing.T) {
	authenticate := func(r *http.Request) (*access.User, error) {
		if r.Header.Get("Authorization") != "Bearer key" {
			return nil, errors.New("invalid API key")
		}
		return &access.User{Name: "u", Roles: map[string]access.Role{"": access.RoleUser}}, nil
	}
	plaintext, _ := serve(t, startEngine(t), server.Config{Authenticate: authenticate})
	proxy := newProxy(t, plaintext, func(*http.Request) bool { return false })
	proxy.EnableHTTP2 = true
	proxy.StartTLS()
	trusted := &tls.Config{RootCAs: x509.NewCertPool()}
	trusted.RootCAs.AddCert(proxy.Certificate())
	endpoints := []string{proxy.Listener.Addr().String()}

	for _, cfg := range []client.Config{
		{Endpoints: endpoints, TLS: trusted, APIKey: "wrong"},
		{Endpoints: endpoints, TLS: &tls.Config{}, APIKey: "key"},
		{Endpoints: []string{plaintext}, TLS: trusted, APIKey: "key"},
		{Endpoints: endpoints, APIKey: "key"},
	} {
		_, err := client.Dial(timeout(t, time.Minute), cfg)
		wantError(t, err, client.ErrPermissionDenied)
	}
	c, err := client.Dial(t.Context(), client.Config{Endpoints: endpoints, TLS: trusted, APIKey: "key"})
	check(t, err)
	defer c.Close()
	acquire(t, open(t, c, "a"), "L")
	_, err = admin.New(c).Revoke(t.Context(), "L", 1, false)
	wantError(t, err, client.ErrPermissionDenied)
}

func TestFailoverKeepsLeasesAndQueue(t *testing.T) {
	t.Parallel()
	engine := startEngine(t)
	target, _ := serve(t, engine, server.Config{})
	var fronts [3]*front
	for i := range fronts {
		fronts[i] = newFront(t, target, "http")
	}
	// use makes one front the only one that works.
	use := func(working int, broken fault) {
		for _, f := range fronts {
			f.set(broken)
		}
		fronts[working].set(nil)
	}
	crash := func(http.ResponseWriter, *http.Request) bool { panic(http.ErrAbortHandler) }
	use(0, crash)
	const refused = "127.0.0.1:1"
	silent := listen(t).Addr().String()
	c := dial(t, refused, silent, fronts[0].address, fronts[1].address, fronts[2].address)

	holder := open(t, c, "a", client.SessionTTL(time.Hour))
	l := acquire(t, holder, "L")
	waiter := open(t, c, "b", client.SessionTTL(time.Hour))
	next := enqueue(t, waiter, "L")
	enqueue(t, open(t, c, "c"), "L")
	use(1, freeze)
	eventually(t, "a call with a short timeout to pass the frozen endpoint", func() bool {
		_, err := admin.New(c).GetLock(timeout(t, 500*time.Millisecond), "L")
		return err == nil
	})
	use(2, crash)
	check(t, l.Release(t.Context()))
	check(t, <-next)
}

func TestBatchesStayWithinServerLimits(t *testing.T) {
	address, _ := serve(t, startEngine(t), server.Config{})
	var calls, batches atomic.Int32
	proxy := newProxy(t, address, func(r *http.Request) bool {
		calls.Add(1)
		if r.URL.Path == pbconnect.LockServiceBatchProcedure {
			batches.Add(1)
		}
		return false
	})
	proxy.Start()
	c := dial(t, proxy.Listener.Addr().String())
	l := acquire(t, open(t, c, "a"), "L")
	wantEqual(t, "batches for lone requests", batches.Load(), 0)

	for count, value := range map[int]string{3000: "v", 200: strings.Repeat("v", 64<<10)} {
		calls.Store(0)
		var wg sync.WaitGroup
		for range count {
			wg.Go(func() {
				err := c.Write(t.Context(), "L", "k", value, l.Token())
				wantError(t, err, nil)
			})
		}
		wantError(t, c.Write(t.Context(), "L", "\xff", value, l.Token()), client.ErrInvalidArgument)
		wg.Wait()
		if n := int(calls.Load()); n >= count {
			t.Errorf("%d concurrent writes took %d HTTP requests", count, n)
		}
	}
}

func TestNewPanicsWithoutTransport(t *testing.T) {
	defer func() {
		if got := recover(); got != "client: nil transport" {
			t.Errorf("got panic %v, want one about the transport", got)
		}
	}()
	client.New(nil)
}

func TestDialAcceptsConfigThatExposesNoKey(t *testing.T) {
	for _, cfg := range []client.Config{
		{Endpoints: []string{"localhost:1", "127.0.0.2:1", "[::1]:1"}, APIKey: "key"},
		{Endpoints: []string{"192.0.2.1:1"}, APIKey: "key", TLS: &tls.Config{}},
		{Endpoints: []string{"192.0.2.1:1"}},
	} {
		_, err := client.Dial(canceledContext(), cfg)
		wantError(t, err, context.Canceled)
	}
}

func TestDialedClientOutlivesItsArguments(t *testing.T) {
	target, _ := serve(t, startEngine(t), server.Config{})
	member := newFront(t, target, "http")
	ctx, cancel := context.WithCancel(t.Context())
	endpoints := []string{member.address}
	c, err := client.Dial(ctx, client.Config{Endpoints: endpoints})
	check(t, err)
	defer c.Close()
	cancel()
	endpoints[0] = "127.0.0.1:1"

	var failures atomic.Int32 // a call and a probe, so that the client must reconnect
	member.set(func(w http.ResponseWriter, r *http.Request) bool {
		return failures.Add(1) <= 2 && errorPage(http.StatusUnauthorized)(w, r)
	})
	_, err = admin.New(c).GetLock(timeout(t, time.Minute), "L")
	check(t, err)
}

func TestDialFailsEarlyWithoutAClientCertificate(t *testing.T) {
	member := newProxy(t, "", nil)
	member.TLS = &tls.Config{ClientAuth: tls.RequireAnyClientCert}
	member.StartTLS()
	trusted := &tls.Config{RootCAs: x509.NewCertPool()}
	trusted.RootCAs.AddCert(member.Certificate())
	cfg := client.Config{Endpoints: []string{member.Listener.Addr().String()}, TLS: trusted}
	_, err := client.Dial(timeout(t, time.Minute), cfg)
	wantError(t, err, client.ErrPermissionDenied)
}

package transport

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/leasekeeper/lkactor/actors/internal/resolve"
	"github.com/leasekeeper/lkactor/actors/internal/timing"
)

// A laggingConn calls lag before it returns what it has read.
type laggingConn struct {
	net.Conn
	lag func()
}

func (c laggingConn) Read(p []byte) (int, error) {
	defer c.lag()
	return c.Conn.Read(p)
}

// dialHTTP2 connects to a member with TLS. After a call of stall, the first connection delivers
// nothing for the given time. The caller must be in a bubble.
func dialHTTP2(t *testing.T) (c *Client, stall func(time.Duration)) {
	m := &fakeMember{
		accepted: make(chan net.Conn),
		closed:   make(chan struct{}),
		times:    make(map[string][]time.Duration),
	}
	server := &httptest.Server{Listener: m, Config: &http.Server{Handler: answerAfter(0)}, EnableHTTP2: true}
	server.StartTLS()
	t.Cleanup(func() { _ = server.Config.Close() }) // server.Close would close m twice

	var dialed atomic.Bool
	var resume atomic.Pointer[time.Time]
	stall = func(d time.Duration) { resume.Store(new(time.Now().Add(d))) }
	stall(0)
	resolver := &resolve.Dialer{DialIP: func(ctx context.Context, address string) (net.Conn, error) {
		conn, err := m.dial(ctx, address)
		if dialed.Swap(true) {
			return conn, err
		}
		return laggingConn{conn, func() { timing.Sleep(t.Context(), time.Until(*resume.Load())) }}, err
	}}
	cfg := Config{Endpoints: []string{"127.0.0.1:1"}, TLS: &tls.Config{InsecureSkipVerify: true}}
	c, err := Dialer{Resolver: resolver}.Dial(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c, stall
}

func TestPingReplacesASilentConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, stall := dialHTTP2(t)
		stall(never)
		conn := c.network.verified()
		probe := func() error {
			_, err := conn.RoundTrip(within(t, MinRetryAfter), probeRequest)
			return err
		}
		for start := time.Now(); probe() != nil; time.Sleep(time.Second) {
			if time.Since(start) > pingAfter+attemptTimeout {
				t.Fatal("calls with a short timeout still use the silent connection")
			}
		}
	})
}

func TestPingSparesASlowMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, stall := dialHTTP2(t)
		conn := c.network.verified()
		time.Sleep(pingAfter - ms)
		stall(attemptTimeout - ms)
		_, err := conn.RoundTrip(t.Context(), probeRequest)
		wantResult(t, err, nil)
	})
}

func TestOnlyTLSTrustsTheAddressOfADeletedName(t *testing.T) {
	plain, secure := httptest.NewServer(answerAfter(0)), httptest.NewTLSServer(answerAfter(0))
	defer plain.Close()
	defer secure.Close()
	for server, config := range map[*httptest.Server]*tls.Config{plain: nil, secure: {InsecureSkipVerify: true}} {
		c, err := Dialer{}.Dial(t.Context(), Config{Endpoints: []string{server.Listener.Addr().String()}, TLS: config})
		if err != nil {
			t.Fatal(err)
		}
		if got := c.network.resolver.Verified; got != (server == secure) {
			t.Errorf("%s: Verified is %t", server.URL, got)
		}
		c.Close()
	}
}

func TestUneventfulRaceAllocatesOnlyItself(t *testing.T) {
	n := newNetwork(t.Context(), Config{Endpoints: []string{"127.0.0.1:1"}}, new(resolve.Dialer))
	allocs := testing.AllocsPerRun(100, func() {
		r := n.newRace()
		route, _ := r.next(time.Second)
		r.finish(route, nil)
	})
	if allocs > 1 {
		t.Errorf("got %v allocations", allocs)
	}
}

package client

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

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/leasekeeper/lkactor/sequencer/pb"
)

var (
	threeMembers = Config{Endpoints: []string{"a:1", "b:1", "c:1"}, Logger: discardLogger}
	errRefused   = errors.New("connection refused")
)

func pass(*conn, context.Context) error { return nil }

// slowProbe returns a probe that passes after delay, and counts the conns that it has seen.
func slowProbe(delay *atomic.Int64, dials *atomic.Int32) func(*conn, context.Context) error {
	var seen sync.Map
	return func(c *conn, ctx context.Context) error {
		if _, known := seen.LoadOrStore(c, true); !known {
			dials.Add(1)
		}
		sleep(ctx, time.Duration(delay.Load()))
		return ctx.Err()
	}
}

func connectWith(t *testing.T, cfg Config, probe func(*conn, context.Context) error) *network {
	t.Helper()
	n, err := connectNetwork(t.Context(), cfg, probe)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(n.close)
	return n
}

func TestFleetSpreadsOverEndpoints(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		clients := make(map[string]int)
		for range 900 {
			clients[connectWith(t, threeMembers, pass).conn().url]++
		}
		for _, endpoint := range threeMembers.Endpoints {
			if n := clients["http://"+endpoint]; n < 200 { // seven standard deviations below the mean
				t.Errorf("%s has %d of 900 clients", endpoint, n)
			}
		}
	})
}

func TestFrozenEndpointDelaysDialByUnderASecond(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		frozenA := func(c *conn, ctx context.Context) error {
			if c.url == "http://a:1" {
				<-ctx.Done()
			}
			return ctx.Err()
		}
		for range 100 {
			start := time.Now()
			connectWith(t, threeMembers, frozenA)
			if took := time.Since(start); took >= time.Second {
				t.Fatalf("connecting took %v", took)
			}
		}
	})
}

// Every client of a fleet dials a dead member at the same time.
func TestDeadEndpointIsDialedRarely(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var dials atomic.Int32
		refuse := func(c *conn, _ context.Context) error {
			if c.url == "http://a:1" {
				dials.Add(1)
			}
			return errRefused
		}
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		_, err := connectNetwork(ctx, threeMembers, refuse)
		if n := dials.Load(); err == nil || n < 10 || n > 22 {
			t.Errorf("got %v after %d attempts in 10 s, want an error after 10 to 22", err, n)
		}
	})
}

func TestSilentClusterIsDialedLessAndLess(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var delay atomic.Int64
		var dials atomic.Int32
		delay.Store(int64(time.Hour))
		ctx, cancel := context.WithTimeout(t.Context(), 29*time.Second)
		defer cancel()
		_, _ = connectNetwork(ctx, threeMembers, slowProbe(&delay, &dials))
		if n := dials.Load(); n != 6 {
			t.Errorf("got %d connections, want 2 to each member", n)
		}
	})
}

func TestRepeatedSearchesReuseConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var delay atomic.Int64
		var dials atomic.Int32
		n := connectWith(t, threeMembers, slowProbe(&delay, &dials))
		delay.Store(int64(time.Hour))
		for range 10 {
			n.slow(n.conn(), time.Now())
			time.Sleep(3900 * time.Millisecond)
			n.succeeded(n.conn()) // the slow request has got its response
		}
		if dials.Load() != 3 || n.outage() != "" {
			t.Errorf("got %d connections and the outage %q, want 3 and none", dials.Load(), n.outage())
		}
	})
}

func TestKeepAlivesDoNotWaitForSearch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var delay atomic.Int64
		n := connectWith(t, threeMembers, slowProbe(&delay, new(atomic.Int32)))
		delay.Store(int64(time.Hour))
		current := n.conn()
		n.slow(current, time.Now())

		keepAlive := (&Client{network: n}).newCall(t.Context(), new(Session).keepAliveRequest(), time.Second)
		keepAlive.pending.Store(new(conn)) // an attempt is stuck on an earlier member
		for attempt, want := range map[int]time.Duration{1: 0, 2: time.Second / 2} {
			start := time.Now()
			c, err := keepAlive.awaitConn(t.Context(), attempt)
			if waited := time.Since(start); c != current || err != nil || waited != want {
				t.Errorf("attempt %d waited %v, want %v; error %v", attempt, waited, want, err)
			}
		}
	})
}

// A slow cluster costs each job one keepalive and few connections, and an election costs none.
func TestSlowKeepAliveAddsLittleLoad(t *testing.T) {
	for _, tt := range []struct {
		latency, silence time.Duration
		wantDials        int32
	}{
		{0, 2500 * time.Millisecond, 0},
		{0, 9 * time.Second, 2},
		{2 * time.Second, 5 * time.Second, 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			var delay atomic.Int64
			var dials, keepAlives atomic.Int32
			n := connectWith(t, threeMembers, slowProbe(&delay, &dials))
			n.measure(tt.latency)
			delay.Store(int64(time.Hour))
			dials.Store(0)
			n.conn().http.DialContext = func(context.Context, string, string) (net.Conn, error) {
				keepAlives.Add(1)
				<-t.Context().Done()
				return nil, errRefused
			}

			s := &Session{client: &Client{network: n}, ttl: 15 * time.Second}
			call := s.client.newCall(t.Context(), s.keepAliveRequest(), s.keepAliveRetryAfter())
			go call.run(t.Context())
			time.Sleep(tt.silence)
			if keepAlives.Load() != 1 || dials.Load() != tt.wantDials {
				t.Errorf("%+v: got %d keepalives and %d new connections", tt, keepAlives.Load(), dials.Load())
			}
		})
	}
}

func TestAbandonedAttemptOnAResponsiveMemberStartsNoSearch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var dials atomic.Int32
		n := connectWith(t, threeMembers, slowProbe(new(atomic.Int64), &dials))
		c := n.conn()
		c.http.DialContext = func(context.Context, string, string) (net.Conn, error) {
			<-t.Context().Done()
			return nil, errRefused
		}
		time.AfterFunc(time.Second/2, func() { n.succeeded(c) })
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, _ = n.roundTrip(ctx, c, new(Session).keepAliveRequest())
		synctest.Wait()
		if dials.Load() != 1 {
			t.Error("the client dialed another member")
		}
	})
}

func TestLeaderlessMembersAreDialedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var dials atomic.Int32
		count := slowProbe(new(atomic.Int64), &dials)
		leaderless := func(c *conn, ctx context.Context) error {
			_ = count(c, ctx)
			return rpcError(pb.Errorf(pb.Reason_REASON_NOT_LOGGED, "no leader"))
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, _ = connectNetwork(ctx, threeMembers, leaderless)
		if n := dials.Load(); n != 3 {
			t.Errorf("got %d connections, want one to each member", n)
		}
	})
}

func TestAttemptsWaitLongerAfterSlowResponses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &Client{network: connectWith(t, threeMembers, pass)}
		open := c.newCall(t.Context(), &pb.Request{Op: new(pb.Request_OpenSession)}, time.Second)
		keepAlive := c.newCall(t.Context(), new(Session).keepAliveRequest(), time.Second)
		for _, step := range []struct{ latency, open, keepAlive time.Duration }{
			{0, time.Second, time.Second},
			{2 * time.Second, 5 * time.Second, 1250 * time.Millisecond},
			{0, 3 * time.Second, 1250 * time.Millisecond},
			{time.Hour, time.Second + maxPatience, 1250 * time.Millisecond},
		} {
			c.network.measure(step.latency)
			if open.attemptTimeout() != step.open || keepAlive.attemptTimeout() != step.keepAlive {
				t.Errorf("got %v and %v, want %+v", open.attemptTimeout(), keepAlive.attemptTimeout(), step)
			}
		}
	})
}

func TestKeepAliveFollowsSearchAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var delay atomic.Int64
		n := connectWith(t, threeMembers, slowProbe(&delay, new(atomic.Int32)))
		arrivals := make(chan time.Time, 1)
		for route := range n.dialer.routes {
			c, _ := n.dialer.conn(route)
			c.http.DialContext = func(context.Context, string, string) (net.Conn, error) {
				if route == 1 {
					arrivals <- time.Now()
				}
				<-t.Context().Done()
				return nil, errRefused
			}
		}
		const searchTime = 100 * time.Millisecond
		delay.Store(int64(searchTime))
		start := time.Now()
		n.slow(n.conn(), start)

		keepAlive := (&Client{network: n}).newCall(t.Context(), new(Session).keepAliveRequest(), time.Minute)
		go keepAlive.run(t.Context())
		if waited := (<-arrivals).Sub(start); waited != searchTime {
			t.Errorf("the keepalive reached the next member after %v, want %v", waited, searchTime)
		}
	})
}

func TestConnInUseSurvivesElection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var inUse *conn
		elected := time.Now().Add(5 * time.Second)
		probe := func(c *conn, _ context.Context) error {
			if inUse == nil || (c == inUse && time.Now().After(elected)) {
				return nil
			}
			return rpcError(pb.Errorf(pb.Reason_REASON_NOT_LOGGED, "no leader, or no such host"))
		}
		n := connectWith(t, Config{Endpoints: []string{"a:1"}, Logger: discardLogger}, probe)
		inUse = n.conn()
		n.failed(inUse, time.Now())
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if c, err := n.await(ctx, false); c != inUse {
			t.Errorf("the client did not keep its connection: %v", err)
		}
	})
}

func TestRepeatedRefusalsLeadToAnotherMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := connectWith(t, threeMembers, pass)
		open := (&Client{network: n}).newCall(t.Context(), &pb.Request{Op: new(pb.Request_OpenSession)}, time.Second)
		defer open.cancel()
		open.conn = n.conn()
		for _, want := range []bool{false, false, true} {
			open.mu.Lock()
			open.retryLater(1, &pb.Error{RetryAfter: durationpb.New(time.Minute)})
			open.mu.Unlock()
			synctest.Wait()
			if moved := n.conn() != open.conn; moved != want {
				t.Errorf("after %d refusals, moved is %v", open.refusals, moved)
			}
		}
	})
}

func TestIdleClientStopsDialing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var dials atomic.Int32
		var down atomic.Bool
		probe := func(*conn, context.Context) error {
			dials.Add(1)
			if down.Load() {
				return errRefused
			}
			return nil
		}
		var log strings.Builder
		cfg := Config{Endpoints: []string{"localhost:1"}, Logger: slog.New(slog.NewTextHandler(&log, nil))}
		n := connectWith(t, cfg, probe)

		down.Store(true)
		n.failed(n.conn(), time.Now())
		time.Sleep(time.Minute)
		dials.Store(0)
		time.Sleep(time.Hour)
		synctest.Wait()
		if dials.Load() > 0 || !strings.Contains(log.String(), "localhost:1: connection refused") {
			t.Errorf("an idle client dialed %d times and logged %q", dials.Load(), &log)
		}

		time.AfterFunc(time.Minute, func() { down.Store(false) })
		if _, err := n.await(t.Context(), true); err != nil || down.Load() {
			t.Errorf("the next request got %v, want it to wait for the endpoint", err)
		}
	})
}

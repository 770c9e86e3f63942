package client

import (
	"context"
	"crypto/tls"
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
			if outage := n.outage(); outage != "" {
				t.Fatalf("the search continues: %s", outage)
			}
		}
		if dials.Load() != 3 {
			t.Errorf("got %d connections, want 3", dials.Load())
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
			if c.route == 0 {
				return rpcError(pb.Errorf(pb.Reason_REASON_OUTCOME_UNKNOWN, "the leader has changed"))
			}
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
		_, _ = n.await(within(t, 10*time.Second), false) // the last caller gives up
		time.Sleep(5 * time.Second)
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

var errBadKey = rpcError(pb.Errorf(pb.Reason_REASON_UNAUTHENTICATED, "invalid API key"))

// Each letter stands for the member on one route. It passes, is frozen, refuses connections,
// rejects the client, or passes after 1 s.
func TestResultOfDial(t *testing.T) {
	const limit = 10 * time.Second
	for _, test := range []struct {
		members     string
		limit       time.Duration
		want        error
		least, most time.Duration
	}{
		{"ccp", limit, nil, 0, 0},
		{"rrp", limit, nil, 0, 0},
		{"rrs", limit, nil, time.Second, time.Second},
		{"fpf", limit, nil, 400 * time.Millisecond, 800 * time.Millisecond},
		{"cfp", limit, nil, 400 * time.Millisecond, 800 * time.Millisecond},
		{"ffp", limit, nil, 1900 * time.Millisecond, 3800 * time.Millisecond},
		{"rrr", limit, ErrPermissionDenied, 0, 0},
		{"rrf", limit, ErrPermissionDenied, 2 * time.Second, 2 * time.Second},
		{"rrf", time.Second, ErrPermissionDenied, time.Second, time.Second},
		{"rcc", limit, context.DeadlineExceeded, limit, limit},
		{"rrcc", limit, context.DeadlineExceeded, limit, limit},
	} {
		t.Run(test.members, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cfg := Config{Endpoints: []string{"a:1", "b:1", "c:1", "d:1"}[:len(test.members)]}
				start := time.Now()
				n, err := connectNetwork(within(t, test.limit), cfg, func(c *conn, ctx context.Context) error {
					switch test.members[c.route] {
					case 'f':
						sleep(ctx, never)
					case 'c':
						return errRefused
					case 'r':
						return errBadKey
					case 's':
						sleep(ctx, time.Second)
					}
					return ctx.Err()
				})
				if err == nil {
					if member := test.members[n.conn().route]; member != 'p' && member != 's' {
						t.Errorf("the client uses the member %c", member)
					}
					n.close()
				}
				if took := time.Since(start); !errors.Is(err, test.want) || took < test.least || took > test.most {
					t.Errorf("got %v after %v, want %v after %v to %v", err, took, test.want, test.least, test.most)
				}
			})
		})
	}
}

// A new connection to a load balancer may reach another member.
func TestSingleEndpointGetsNewConnections(t *testing.T) {
	leaderless := func(*conn, context.Context) error {
		return rpcError(pb.Errorf(pb.Reason_REASON_NOT_LOGGED, "no leader"))
	}
	frozen := func(_ *conn, ctx context.Context) error {
		<-ctx.Done()
		return ctx.Err()
	}
	for _, test := range []struct {
		broken func(*conn, context.Context) error
		count  int32 // of the connections that reach a broken member
		most   time.Duration
	}{
		{leaderless, 3, 200 * time.Millisecond},
		{frozen, 2, 3800 * time.Millisecond},
		{frozen, 3, 4 * time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			var dials atomic.Int32
			var numbers sync.Map
			start := time.Now()
			n, err := connectNetwork(within(t, test.most+1), Config{Endpoints: []string{"a:1"}},
				func(c *conn, ctx context.Context) error {
					if _, known := numbers.Load(c); !known {
						numbers.Store(c, dials.Add(1))
					}
					if number, _ := numbers.Load(c); number.(int32) <= test.count {
						return test.broken(c, ctx)
					}
					return nil
				})
			if err != nil {
				t.Fatalf("%d broken connections: %v after %v", test.count, err, time.Since(start))
			}
			n.close()
		})
	}
}

func TestSlowServiceGetsALongerHeadStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var delay atomic.Int64
		var dials atomic.Int32
		n := connectWith(t, threeMembers, slowProbe(&delay, &dials))
		n.measure(time.Minute)
		delay.Store(int64(never))
		n.failed(n.conn(), time.Now())
		time.Sleep(1499 * time.Millisecond)
		early := dials.Load()
		time.Sleep(1501 * time.Millisecond)
		if early != 1 || dials.Load() == 1 {
			t.Errorf("got %d connections before 1.5 s and %d after 3 s", early, dials.Load())
		}
	})
}

func TestRejectedCredentialsAreReloaded(t *testing.T) {
	for _, test := range []struct {
		reloaded, wantKey string
		want              error
	}{
		{"new", "new", nil},
		{"wrong", "wrong", ErrPermissionDenied},
		{"invalid\n", "old", ErrPermissionDenied},
	} {
		synctest.Test(t, func(t *testing.T) {
			var valid atomic.Value
			valid.Store("old")
			cfg := Config{
				Endpoints: []string{"localhost:1"},
				APIKey:    "old",
				Reload:    func() (*tls.Config, string) { return nil, test.reloaded },
				Logger:    discardLogger,
			}
			n := connectWith(t, cfg, func(c *conn, _ context.Context) error {
				if c.apiKey != valid.Load() {
					return errBadKey
				}
				return nil
			})
			valid.Store("new")
			n.failed(n.conn(), time.Now())
			_, err := n.await(within(t, time.Minute), false)
			if key := n.conn().apiKey; !errors.Is(err, test.want) || key != test.wantKey {
				t.Errorf("got error %v and key %q, want %v and %q", err, key, test.want, test.wantKey)
			}
		})
	}
}

func TestFailoverUsesReloadedCredentials(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := Config{
			Endpoints: []string{"localhost:1"},
			APIKey:    "old",
			Reload:    func() (*tls.Config, string) { return nil, "new" },
			Logger:    discardLogger,
		}
		n := connectWith(t, cfg, pass)
		n.slow(n.conn(), time.Now())
		synctest.Wait()
		if key := n.conn().apiKey; key != "new" {
			t.Errorf("the new connection has the key %q", key)
		}
	})
}

func TestProbesOfARouteSlowDown(t *testing.T) {
	const ms = time.Millisecond
	for name, test := range map[string]struct {
		duration time.Duration   // of a probe
		longest  []time.Duration // from one probe to the next, which jitter can halve after a failure
	}{
		"refused": {0, []time.Duration{200 * ms, 400 * ms, 800 * ms, time.Second, time.Second}},
		"frozen":  {never, []time.Duration{4 * time.Second, 8 * time.Second, 16 * time.Second, 20 * time.Second}},
	} {
		synctest.Test(t, func(t *testing.T) {
			var starts []time.Time
			probe := func(c *conn, ctx context.Context) error {
				if c.route == 0 {
					starts = append(starts, time.Now())
				}
				sleep(ctx, test.duration)
				return errRefused
			}
			_, _ = connectNetwork(within(t, 2*time.Minute), Config{Endpoints: []string{"a:1"}}, probe)
			for i, longest := range test.longest {
				shortest := longest
				if test.duration == 0 {
					shortest /= 2
				}
				if got := starts[i+1].Sub(starts[i]); got < shortest || got > longest {
					t.Errorf("%s: interval %d was %v, want %v to %v", name, i+1, got, shortest, longest)
				}
			}
		})
	}
}

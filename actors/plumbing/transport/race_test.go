package transport

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/leasekeeper/lkactor/actors/internal/resolve"
	"github.com/leasekeeper/lkactor/actors/internal/timing"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

const ms = time.Millisecond

var (
	noLeader         = answerReason(pb.Reason_REASON_NOT_LOGGED)
	tooBusy          = answerError(&pb.Error{Reason: pb.Reason_REASON_NOT_LOGGED, RetryAfter: durationpb.New(time.Minute)})
	keepAliveRequest = &pb.Request{Op: &pb.Request_KeepAlive{KeepAlive: new(pb.KeepAliveRequest)}}
	openRequest      = &pb.Request{Op: &pb.Request_OpenSession{OpenSession: new(pb.OpenSessionRequest)}}
)

const defaultSessionTTL = 15 * time.Second

// keepAlive sends a keepalive as a session with the default TTL does.
func keepAlive(ctx context.Context, c *Client) (Reply, error) {
	call := c.NewCall(c.ctx, keepAliveRequest, defaultSessionTTL/8)
	call.FailOverWithin(defaultSessionTTL / 3)
	return call.Run(ctx)
}

// concurrently calls fn n times, one call per interval, and waits for them.
func concurrently(n int, interval time.Duration, fn func()) {
	var calls sync.WaitGroup
	for range n {
		calls.Go(fn)
		time.Sleep(interval)
	}
	calls.Wait()
}

func TestFleetSpreadsOverEndpoints(t *testing.T) {
	cfg := Config{Endpoints: []string{"127.0.0.1:1", "127.0.0.2:1", "127.0.0.3:1"}}
	clients := make(map[string]int)
	for range 900 {
		clients[newNetwork(t.Context(), cfg, new(resolve.Dialer)).current.endpoint.address]++
	}
	for _, endpoint := range cfg.Endpoints {
		if n := clients[endpoint]; n < 200 { // seven standard deviations below the mean
			t.Errorf("%s has %d of 900 clients", endpoint, n)
		}
	}
}

// Each letter stands for a member. It passes, is frozen, refuses connections, rejects the client,
// is slow to pass, or has no leader.
func TestResultOfDial(t *testing.T) {
	const limit = 10 * time.Second
	for _, test := range []struct {
		members     string
		limit       time.Duration
		want        error
		least, most time.Duration
	}{
		{"ccp", limit, nil, 0, 35 * ms},
		{"rrp", limit, nil, 0, 35 * ms},
		{"rrs", limit, nil, 900 * ms, 935 * ms},
		{"fpf", limit, nil, 2 * time.Second, 2 * time.Second},
		{"cfp", limit, nil, 2 * time.Second, 2100 * ms},
		{"ffp", limit, nil, 5 * time.Second, 5 * time.Second},
		{"rrr", limit, ErrPermissionDenied, 0, 35 * ms},
		{"rrf", limit, ErrPermissionDenied, 2 * time.Second, 2100 * ms},
		{"rrf", 500 * ms, ErrPermissionDenied, 500 * ms, 500 * ms},
		{"rc", limit, ErrPermissionDenied, limit, limit},
		{"cr", limit, ErrPermissionDenied, limit, limit},
		{"rf", limit, ErrPermissionDenied, limit, limit},
		{"rcc", limit, ErrPermissionDenied, limit, limit},
		{"rrcc", limit, ErrPermissionDenied, limit, limit},
		{"rs", limit, nil, 900 * ms, 935 * ms},
		{"rn", limit, context.DeadlineExceeded, limit, limit},
		{"rnc", limit, context.DeadlineExceeded, limit, limit},
		{"cc", limit, context.DeadlineExceeded, limit, limit},
	} {
		t.Run(test.members, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFakeCluster(t, len(test.members))
				for i, m := range f.members {
					m.down.Store(test.members[i] == 'c')
					m.on(anyRPC, map[byte]http.HandlerFunc{
						'f': answerAfter(never),
						'r': answerStatus(http.StatusUnauthorized),
						's': answerAfter(900 * ms),
						'n': noLeader,
					}[test.members[i]])
				}
				start := time.Now()
				c, err := f.dial(within(t, test.limit))
				if took := time.Since(start); !errors.Is(err, test.want) || took < test.least || took > test.most {
					t.Errorf("got %v after %v, want %v after %v to %v", err, took, test.want, test.least, test.most)
				}
				if test.want != ErrPermissionDenied && errors.Is(err, ErrPermissionDenied) {
					t.Errorf("a minority has caused %v", err)
				}
				if err == nil {
					wantResult(t, getLock(within(t, time.Second), c), nil)
					c.Close()
				}
			})
		})
	}
}

func TestRejectedClientWaitsForAMemberThatIsDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeCluster(t, 2)
		f.members[0].on(anyRPC, answerStatus(http.StatusUnauthorized))
		f.members[1].down.Store(true)

		// An interruption says nothing about the credentials.
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(time.Second, cancel)
		if _, err := f.dial(ctx); errors.Is(err, ErrPermissionDenied) {
			t.Errorf("got %v after an interruption", err)
		}

		time.AfterFunc(20*time.Second, func() { f.members[1].down.Store(false) })
		c, err := f.dial(within(t, 30*time.Second))
		wantResult(t, err, nil)
		c.Close()
	})
}

// Each letter stands for a member. It has a leader, has none, or refuses connections.
func TestDialAnyMemberPrefersOneWithALeader(t *testing.T) {
	const leaderWait = 3 * time.Second // before a member says that it has none
	for members, want := range map[string]int{"lnl": 0, "nll": 1, "cll": 1, "nnn": 0, "ccn": 2} {
		t.Run(members, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFakeCluster(t, len(members))
				f.anyMember = true
				for i, m := range f.members {
					m.down.Store(members[i] == 'c')
					if members[i] != 'n' {
						continue
					}
					m.on(anyRPC, func(w http.ResponseWriter, r *http.Request) {
						if timing.Sleep(r.Context(), leaderWait) {
							noLeader(w, r)
						}
					})
				}
				c := f.connect(t)
				if got := slices.Index(f.members, f.member(c.network.current.endpoint.address)); got != want {
					t.Errorf("the client uses member %d, want %d", got, want)
				}
			})
		})
	}
}

// lkactor run stops its job unless a keepalive succeeds within a third of the TTL.
func TestKeepAliveFindsAWayInTime(t *testing.T) {
	for name, test := range map[string]struct {
		size     int
		distance time.Duration
		dropped  bool  // the connection in use is silent
		dark     []int // members
		want     time.Duration
	}{
		"dark member":                    {3, 0, false, []int{0}, 3 * time.Second},
		"dark member at 150 ms":          {3, 150 * ms, false, []int{0}, 2550 * ms},
		"dark member at 300 ms":          {3, 300 * ms, false, []int{0}, 2775 * ms},
		"two dark members of five":       {5, 300 * ms, false, []int{0, 1}, 2775 * ms},
		"silent connection":              {1, 0, true, nil, 3 * time.Second},
		"and dark members":               {3, 0, true, []int{1, 2}, 4 * time.Second},
		"and dark members at 300 ms":     {3, 300 * ms, true, []int{1, 2}, 4337500 * time.Microsecond},
		"and dark members, four of five": {5, 0, true, []int{1, 2, 3, 4}, 4 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFakeCluster(t, test.size)
				for _, m := range f.members {
					m.distance = test.distance
				}
				c := f.connect(t)
				if test.dropped {
					f.members[0].dropConns()
				}
				for _, i := range test.dark {
					f.members[i].goDark()
				}
				start := time.Now()
				r, err := keepAlive(within(t, defaultSessionTTL/3), c)
				if took := time.Since(start); err != nil || took != test.want {
					t.Errorf("got %v after %v, want a response after %v", err, took, test.want)
				}
				// The deadlines of the leases count from this time.
				if age := time.Since(r.Sent); age != 3*test.distance {
					t.Errorf("the reply claims to have been sent %v ago", age)
				}
			})
		})
	}
}

// A firewall that drops the connection in use also drops those that an earlier race has left open.
func TestThirdRouteIsANewConnection(t *testing.T) {
	withMembers(t, func(t *testing.T, c *Client, members []*fakeMember) {
		members[1].goDark()
		members[2].goDark()
		members[0].on("GetLock", answerAfter(3*time.Second))
		members[0].distance = 400 * ms // so that the first route wins while the third is connecting
		wantResult(t, getLock(t.Context(), c), nil)
		time.Sleep(time.Second)
		members[0].wantCalls(t, dials, "[0s 3s]")

		members[0].distance = 0
		members[0].dropConns()
		_, err := keepAlive(within(t, defaultSessionTTL/3), c)
		wantResult(t, err, nil)
	})
}

func TestSlowStartDoesNotDelayTheThirdRoute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeCluster(t, 3)
		f.members[0].once(probeRPC, answerAfter(900*ms))
		c := f.connect(t)
		f.members[0].dropConns()
		f.members[1].goDark()
		f.members[2].goDark()
		_, err := keepAlive(within(t, 4*time.Second), c)
		wantResult(t, err, nil)
	})
}

func TestLateAnswerCountsFromItsOwnAttempt(t *testing.T) {
	withMembers(t, func(t *testing.T, c *Client, members []*fakeMember) {
		for _, m := range members {
			m.on(anyRPC, answerAfter(8*time.Second))
		}
		r, err := keepAlive(t.Context(), c)
		if err != nil || !r.Sent.Equal(members[0].start) {
			t.Errorf("got %v, sent after %v", err, r.Sent.Sub(members[0].start))
		}
	})
}

// A slow cluster costs each job few connections, and an election costs none. A slow response before
// that is not taken for distance.
func TestSlowKeepAliveAddsLittleLoad(t *testing.T) {
	for silence, want := range map[time.Duration]int{2900 * ms: 0, 3900 * ms: 1, 5900 * ms: 2, 9900 * ms: 3} {
		synctest.Test(t, func(t *testing.T) {
			f := newFakeCluster(t, 3)
			f.members[0].distance = ms
			c := f.connect(t)
			f.members[0].once("GetLock", answerAfter(1900*ms))
			wantResult(t, getLock(t.Context(), c), nil)
			for _, m := range f.members {
				m.on(anyRPC, answerAfter(silence))
			}
			_, err := keepAlive(t.Context(), c)
			if got := countCalls(f.members, dials) - 1; err != nil || got != want {
				t.Errorf("a silence of %v: got %v and %d new connections, want %d", silence, err, got, want)
			}
		})
	}
}

// Every client of a fleet dials a broken cluster at the same time.
func TestBrokenMembersAreDialedRarely(t *testing.T) {
	for name, test := range map[string]struct {
		breaks      func(*fakeMember)
		callers     int
		least, most int // dials in a minute
	}{
		"refused":               {func(m *fakeMember) { m.down.Store(true) }, 1, 240, 400},
		"refused, many callers": {func(m *fakeMember) { m.down.Store(true) }, 500, 240, 2000},
		"frozen":                {func(m *fakeMember) { m.on(anyRPC, answerAfter(never)) }, 1, 6, 15},
		"leaderless":            {func(m *fakeMember) { m.on(anyRPC, noLeader) }, 1, 5, 15},
	} {
		t.Run(name, func(t *testing.T) {
			withMembers(t, func(t *testing.T, c *Client, members []*fakeMember) {
				synctest.Wait()
				for _, m := range members {
					test.breaks(m)
				}
				c.network.verified().http.CloseIdleConnections()
				ctx := within(t, time.Minute)
				concurrently(test.callers, ms, func() { _ = getLock(ctx, c) })
				n := countCalls(members, dials)
				if n < test.least || n > test.most {
					t.Errorf("got %d dials, want %d to %d", n, test.least, test.most)
				}

				time.Sleep(time.Hour)
				if idle := countCalls(members, dials) - n; idle > 0 {
					t.Errorf("an idle client has dialed %d times", idle)
				}
				for _, m := range members {
					m.down.Store(false)
					m.on(anyRPC, nil)
				}
				wantResult(t, write(within(t, time.Second), c), nil)
			})
		})
	}
}

func TestElectionCostsTheSameForAnyNumberOfCalls(t *testing.T) {
	for _, reason := range []pb.Reason{pb.Reason_REASON_NOT_LOGGED, pb.Reason_REASON_OUTCOME_UNKNOWN} {
		withMembers(t, func(t *testing.T, c *Client, members []*fakeMember) {
			members[0].on(anyRPC, answerReason(reason))
			time.AfterFunc(1500*ms, func() {
				if n := countCalls(members, "GetLock"); n > 25 {
					t.Errorf("the members got %d requests during the election", n)
				}
				members[0].on(anyRPC, nil)
			})
			concurrently(500, ms, func() { wantResult(t, getLock(within(t, 1800*ms), c), nil) })
			members[1].wantCalls(t, dials, "[]")
		})
	}
}

func TestConnInUseSurvivesALongElection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeCluster(t, 1)
		c := f.connect(t)
		member := f.members[0]
		member.down.Store(true)
		member.on(anyRPC, noLeader)
		time.AfterFunc(time.Minute, func() { member.on(anyRPC, nil) })
		wantResult(t, getLock(within(t, 2*time.Minute), c), nil)
	})
}

func TestCallsShareANewRouteAndFollowTheWinnerAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeCluster(t, 3)
		for _, m := range f.members {
			m.distance = 300 * ms
		}
		c := f.connect(t)
		f.members[0].goDark()
		time.AfterFunc(2700*ms, func() { f.members[1].wantCalls(t, dials, "[2.775s]") })
		ctx := within(t, 4*time.Second) // before the last keepalives would try another route
		concurrently(100, 25*ms, func() {
			_, err := keepAlive(ctx, c)
			wantResult(t, err, nil)
		})
	})
}

func TestRepeatedRacesReuseConnections(t *testing.T) {
	withMembers(t, func(t *testing.T, c *Client, members []*fakeMember) {
		members[0].on("GetLock", answerAfter(2500*ms))
		members[1].on("GetLock", noLeader)
		for range 10 {
			wantResult(t, getLock(t.Context(), c), nil)
			if outage := c.network.outage(); outage != "" {
				t.Fatalf("the outage continues: %s", outage)
			}
		}
		members[1].wantCalls(t, dials, "[2s]")
	})
}

func TestMemberThatAnswersOthersIsKept(t *testing.T) {
	withMembers(t, func(t *testing.T, c *Client, members []*fakeMember) {
		members[0].on("GetLock", answerAfter(never))
		members[1].on("GetLock", answerAfter(time.Second/2))
		time.AfterFunc(time.Second/4, func() { _, _ = keepAlive(t.Context(), c) })
		wantResult(t, getLock(within(t, time.Second), c), context.DeadlineExceeded)
		_, _ = keepAlive(t.Context(), c)
		members[1].wantCalls(t, dials, "[]")

		time.AfterFunc(2100*ms, func() { _, _ = keepAlive(t.Context(), c) })
		wantResult(t, getLock(t.Context(), c), nil)
		_, _ = keepAlive(t.Context(), c)
		members[0].wantCalls(t, "KeepAlive", "[250ms 1s 3.1s 3.5s]")
	})
}

func TestSlowCallDoesNotHoldBackKeepAlives(t *testing.T) {
	for name, test := range map[string]struct {
		fault func(*Client, *fakeMember)
		want  time.Duration
	}{
		"after a failure": {func(c *Client, m *fakeMember) {
			m.once("Write", answerStatus(http.StatusBadGateway))
			_ = write(context.Background(), c)
		}, 0},
		"on a new route": {func(_ *Client, m *fakeMember) { m.goDark() }, 3 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			withMembers(t, func(t *testing.T, c *Client, members []*fakeMember) {
				for _, m := range members {
					m.on("GetLock", answerAfter(15*time.Second))
				}
				test.fault(c, members[0])
				go getLock(t.Context(), c)
				time.Sleep(100 * ms)
				_, err := keepAlive(within(t, test.want+ms), c)
				wantResult(t, err, nil)
			})
		})
	}
}

func TestAllCallsLearnThatTheClientIsRejected(t *testing.T) {
	withMembers(t, func(t *testing.T, c *Client, members []*fakeMember) {
		for _, m := range members {
			m.on(anyRPC, answerStatus(http.StatusUnauthorized))
		}
		ctx := within(t, 25*time.Second)
		concurrently(300, ms, func() { wantResult(t, getLock(ctx, c), ErrPermissionDenied) })
		wantResult(t, ctx.Err(), nil)
	})
}

func TestConcurrentWritesShareAProbe(t *testing.T) {
	withMembers(t, func(t *testing.T, c *Client, members []*fakeMember) {
		time.Sleep(time.Minute)
		members[0].on(probeRPC, answerAfter(500*ms))
		concurrently(100, ms, func() { wantResult(t, write(t.Context(), c), nil) })
		members[0].wantCalls(t, probeRPC, "[0s 1m0s]")
	})
}

func TestTimeoutNamesSilentMembers(t *testing.T) {
	withMembers(t, func(t *testing.T, c *Client, members []*fakeMember) {
		for _, m := range members {
			m.goDark()
		}
		if err := getLock(within(t, 3*time.Second), c); !strings.Contains(fmt.Sprint(err), ":1: no response") {
			t.Errorf("got %v", err)
		}
	})
}

// A web firewall may object to one request, on every route.
func TestFailingRequestDoesNotCancelOthers(t *testing.T) {
	withMembers(t, func(t *testing.T, c *Client, members []*fakeMember) {
		for _, m := range members {
			m.on("GetLock", answerStatus(http.StatusForbidden))
			m.on("KeepAlive", answerAfter(2*time.Second))
		}
		go getLock(t.Context(), c)
		for range 5 {
			_, err := keepAlive(within(t, 2500*ms), c)
			wantResult(t, err, nil)
		}
	})
}

func TestOnlyTheFirstAttemptIsParked(t *testing.T) {
	for name, test := range map[string]struct {
		first       http.HandlerFunc
		retriedOn   int
		least, most time.Duration
	}{
		"silence":   {answerAfter(never), 1, 8 * time.Second, 8 * time.Second},
		"no leader": {noLeader, 0, 0, minBackoff},
	} {
		t.Run(name, func(t *testing.T) {
			withMembers(t, func(t *testing.T, c *Client, members []*fakeMember) {
				var attempts atomic.Int32
				handle := func(w http.ResponseWriter, r *http.Request) {
					if attempts.Add(1) == 1 {
						test.first(w, r)
						return
					}
					body, _ := io.ReadAll(r.Body)
					req := new(pb.AcquireRequest)
					_ = proto.Unmarshal(body, req)
					if req.PollTimeout == nil || req.PollTimeout.AsDuration() > 0 {
						t.Errorf("the retry is %v", req)
					}
					answerAfter(0)(w, r)
				}
				members[0].on("Acquire", handle)
				members[test.retriedOn].on("Acquire", handle)
				poll := &pb.AcquireRequest{PollTimeout: durationpb.New(6 * time.Second)}
				_, err := c.Do(within(t, time.Minute), &pb.Request{Op: &pb.Request_Acquire{Acquire: poll}})
				if took := time.Since(members[0].start); err != nil || took < test.least || took > test.most {
					t.Errorf("got %v after %v", err, took)
				}
			})
		})
	}
}

func TestCallerWithShortTimeoutsLeavesSilentMembers(t *testing.T) {
	for name, test := range map[string]struct {
		parked, limit time.Duration
		calls         int
		moves         bool
	}{
		"short timeout":      {0, 250 * ms, 4, true},
		"very short timeout": {0, 249 * ms, 5, true},
		"tiny timeout":       {0, 10 * ms, 28, true},
		"brief silence":      {0, 10 * ms, 25, false},
		"parked request":     {time.Hour, 10 * time.Second, 4, false},
	} {
		t.Run(name, func(t *testing.T) {
			withMembers(t, func(t *testing.T, c *Client, members []*fakeMember) {
				members[0].goDark()
				members[1].goDark()
				req := &pb.ListEventsRequest{PollTimeout: durationpb.New(test.parked)}
				var err error
				for range test.calls {
					_, err = c.Do(within(t, test.limit), &pb.Request{Op: &pb.Request_ListEvents{ListEvents: req}})
				}
				if moved := err == nil; moved != test.moves {
					t.Errorf("got %v, want moved = %t", err, test.moves)
				}
				if test.moves { // and then one route is enough again
					before := countCalls(members, dials)
					members[2].on("GetLock", answerAfter(time.Second))
					wantResult(t, getLock(t.Context(), c), nil)
					if n := countCalls(members, dials) - before; n > 0 {
						t.Errorf("the next call has dialed %d times", n)
					}
				}
			})
		})
	}
}

func TestRepeatedRefusalsLeadToAnotherMember(t *testing.T) {
	withMembers(t, func(t *testing.T, c *Client, members []*fakeMember) {
		members[0].on("OpenSession", tooBusy)
		_, err := c.NewCall(t.Context(), openRequest, time.Second).Run(t.Context())
		if n := len(members[0].calls("OpenSession")); err != nil || n != 3 {
			t.Errorf("got %v after %d refusals, want a session after 3", err, n)
		}
		members[0].wantCalls(t, probeRPC, "[0s]")
	})
}

func TestRefusalDoesNotCancelASlowAttempt(t *testing.T) {
	withMembers(t, func(t *testing.T, c *Client, members []*fakeMember) {
		members[0].on("OpenSession", answerAfter(3*time.Second))
		members[1].on("OpenSession", tooBusy)
		_, err := c.NewCall(t.Context(), openRequest, time.Second).Run(within(t, 4*time.Second))
		wantResult(t, err, nil)
	})
}

// A new connection to a load balancer may reach another member.
func TestSingleEndpointGetsNewConnections(t *testing.T) {
	for _, test := range []struct {
		broken http.HandlerFunc
		count  int32 // of the connections that reach a broken member
		most   time.Duration
	}{
		{answerStatus(http.StatusBadGateway), 9, 2 * time.Second},
		{noLeader, 1, 2 * time.Second},
		{noLeader, 3, 5 * time.Second},
		{answerAfter(never), 2, 3 * time.Second},
		{answerAfter(never), 3, 5 * time.Second},
		{answerAfter(never), 4, 9 * time.Second},
		{answerAfter(never), 6, 17 * time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			f := newFakeCluster(t, 1)
			f.members[0].on(anyRPC, func(w http.ResponseWriter, r *http.Request) {
				if r.Context().Value(connNumberKey{}).(int32) <= test.count {
					test.broken(w, r)
				} else {
					answerAfter(0)(w, r)
				}
			})
			f.connect(t)
			if took := time.Since(f.members[0].start); took > test.most {
				t.Errorf("%d broken connections took %v, want at most %v", test.count, took, test.most)
			}
		})
	}
}

func TestNewConnectionsReloadTheCredentials(t *testing.T) {
	for _, test := range []struct {
		reloaded, wantKey string
		want              error
	}{
		{"new", "new", nil},
		{"wrong", "wrong", ErrPermissionDenied},
		{"invalid\n", "old", ErrPermissionDenied},
	} {
		synctest.Test(t, func(t *testing.T) {
			f := newFakeCluster(t, 1)
			f.cfg.APIKey = "old"
			f.cfg.Reload = func() (*tls.Config, string, error) { return nil, test.reloaded, nil }
			var valid, latest atomic.Value
			valid.Store("old")
			f.members[0].on(anyRPC, func(w http.ResponseWriter, r *http.Request) {
				key := strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer ")
				if r.Context().Value(connNumberKey{}).(int32) > 1 {
					latest.Store(key)
				}
				if key != valid.Load() {
					answerStatus(http.StatusUnauthorized)(w, r)
					return
				}
				answerAfter(0)(w, r)
			})
			c := f.connect(t)
			valid.Store("new")
			err := getLock(within(t, time.Minute), c)
			if !errors.Is(err, test.want) || latest.Load() != test.wantKey {
				t.Errorf("got error %v and key %q, want %v and %q", err, latest.Load(), test.want, test.wantKey)
			}
		})
	}
}

// Calls have given up on silent connections, and only a new one to the same member works.
func TestAbandonedCallsDoNotDelayTheWayOut(t *testing.T) {
	for callers := 1; callers <= 5; callers++ {
		for name, next := range map[string]func(*testing.T, *Client) error{
			"keepalive": func(t *testing.T, c *Client) error {
				_, err := keepAlive(within(t, defaultSessionTTL/3), c)
				return err
			},
			"short timeouts": func(t *testing.T, c *Client) error {
				concurrently(callers, 0, func() { _ = getLock(within(t, 500*ms), c) })
				return getLock(within(t, 500*ms), c)
			},
		} {
			withMembers(t, func(t *testing.T, c *Client, members []*fakeMember) {
				members[0].on("GetLock", answerAfter(ms))
				concurrently(30, 0, func() { _ = getLock(t.Context(), c) }) // fills the pool
				members[0].dropConns()
				members[1].goDark()
				members[2].goDark()
				concurrently(callers, 0, func() { _ = getLock(within(t, 500*ms), c) })
				if err := next(t, c); err != nil {
					t.Errorf("%s after %d callers: %v", name, callers, err)
				}
			})
		}
	}
}

func TestFailingRequestDoesNotCancelAKeepAliveOnANewRoute(t *testing.T) {
	for _, status := range []int{http.StatusForbidden, http.StatusBadGateway} {
		withMembers(t, func(t *testing.T, c *Client, members []*fakeMember) {
			for _, m := range members {
				m.on("GetLock", answerStatus(status))
				m.on("KeepAlive", answerAfter(1500*ms))
			}
			go getLock(t.Context(), c)
			time.Sleep(time.Second)
			members[0].goDark()
			_, err := keepAlive(within(t, defaultSessionTTL/3), c)
			wantResult(t, err, nil)
		})
	}
}

func TestOccasionalCallerWithAShortTimeoutFailsOver(t *testing.T) {
	for name, call := range map[string]func(context.Context, *Client) error{"read": getLock, "write": write} {
		withMembers(t, func(t *testing.T, c *Client, members []*fakeMember) {
			members[0].goDark()
			members[1].distance = 40 * ms
			members[2].distance = 40 * ms
			for failures := 0; call(within(t, 200*ms), c) != nil; failures++ {
				if failures == 10 {
					t.Fatalf("every %s fails", name)
				}
				time.Sleep(time.Second)
			}
		})
	}
}

func TestImpatientCallersOfAWorkingMemberDialNoOther(t *testing.T) {
	withMembers(t, func(t *testing.T, c *Client, members []*fakeMember) {
		members[0].on("GetLock", answerAfter(100*ms))
		for range 5 {
			wantResult(t, getLock(within(t, 50*ms), c), context.DeadlineExceeded)
			time.Sleep(time.Second)
			wantResult(t, getLock(within(t, 0), c), context.DeadlineExceeded) // it is never sent
			wantResult(t, getLock(t.Context(), c), nil)
		}
		members[1].wantCalls(t, dials, "[]")
	})
}

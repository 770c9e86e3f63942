package transport

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/leasekeeper/lkactor/sequencer/pb"
)

func getLock(ctx context.Context, c *Client) error {
	_, err := c.Do(ctx, &pb.Request{Op: &pb.Request_GetLock{GetLock: &pb.GetLockRequest{Lock: "L"}}})
	return err
}

func write(ctx context.Context, c *Client) error {
	_, err := c.Do(ctx, writeRequest("v"))
	return err
}

func wantResult(t *testing.T, err, want error) {
	t.Helper()
	if !errors.Is(err, want) {
		t.Errorf("got error %v, want %v", err, want)
	}
}

func TestResultOfAFailedAttempt(t *testing.T) {
	disconnect := func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }
	denied := answerReason(pb.Reason_REASON_PERMISSION_DENIED)
	busy := &pb.Error{Reason: pb.Reason_REASON_LIMIT_EXCEEDED, Transient: true}
	slowDown := &pb.Error{Reason: pb.Reason_REASON_NOT_LOGGED, RetryAfter: durationpb.New(time.Millisecond)}
	for name, test := range map[string]struct {
		failure     http.HandlerFunc
		read, write error
		moves       bool
	}{
		"disconnection":   {disconnect, nil, ErrOutcomeUnknown, true},
		"not logged":      {answerReason(pb.Reason_REASON_NOT_LOGGED), nil, nil, false},
		"outcome unknown": {answerReason(pb.Reason_REASON_OUTCOME_UNKNOWN), nil, ErrOutcomeUnknown, false},
		"stopped":         {answerReason(pb.Reason_REASON_STOPPED), nil, ErrOutcomeUnknown, true},
		"unauthenticated": {answerReason(pb.Reason_REASON_UNAUTHENTICATED), nil, nil, true},
		"denied":          {denied, ErrPermissionDenied, ErrPermissionDenied, false},
		"busy":            {answerError(busy), nil, nil, false},
		"slow down":       {answerError(slowDown), nil, nil, false},
		"redirect":        {answerStatus(http.StatusTemporaryRedirect), nil, ErrOutcomeUnknown, true},
		"400":             {answerStatus(http.StatusBadRequest), nil, ErrOutcomeUnknown, true},
		"403":             {answerStatus(http.StatusForbidden), nil, nil, true},
		"413":             {answerStatus(http.StatusRequestEntityTooLarge), ErrLimitExceeded, ErrLimitExceeded, false},
	} {
		t.Run(name, func(t *testing.T) {
			withMembers(t, func(t *testing.T, c *Client, members []*fakeMember) {
				members[0].once("GetLock", test.failure)
				wantResult(t, getLock(t.Context(), c), test.read)
				if moved := len(members[1].calls("GetLock")) > 0; moved != test.moves {
					t.Errorf("moved = %t, want %t", moved, test.moves)
				}
				members[0].wantCalls(t, "elsewhere", "[]")
			})
			withMembers(t, func(t *testing.T, c *Client, members []*fakeMember) {
				members[0].once("Write", test.failure)
				wantResult(t, write(t.Context(), c), test.write)
				members[1].wantCalls(t, dials, "[]") // the probe has shown that the member still works
			})
		})
	}
}

func TestSlowMemberIsLeftForTheNext(t *testing.T) {
	withMembers(t, func(t *testing.T, c *Client, members []*fakeMember) {
		var log strings.Builder
		c.network.log = slog.New(slog.NewTextHandler(&log, nil))
		members[0].on("GetLock", answerAfter(never))
		wantResult(t, getLock(within(t, time.Minute), c), nil)
		members[0].wantCalls(t, probeRPC, "[0s]")
		members[1].wantCalls(t, "GetLock", "[2s]")
		members[2].wantCalls(t, probeRPC, "[]")
		if n := members[0].conns.Load(); n != 0 || strings.Count(log.String(), "reconnected") != 1 {
			t.Errorf("%d connections to the slow member are left, and the log is %q", n, &log)
		}
	})
}

func TestCloseLeavesNoConnection(t *testing.T) {
	withMembers(t, func(t *testing.T, c *Client, members []*fakeMember) {
		late := c.network.verified()
		c.Close()
		synctest.Wait()
		if n := members[0].conns.Load(); n != 0 {
			t.Errorf("%d connections are left", n)
		}

		_, _ = late.RoundTrip(t.Context(), probeRequest) // a call that began just before Close
		synctest.Wait()
		if n := members[0].conns.Load(); n != 0 {
			t.Errorf("a late call has left %d connections", n)
		}
	})
}

func TestRejectionOfEveryProbeReachesTheCaller(t *testing.T) {
	withMembers(t, func(t *testing.T, c *Client, members []*fakeMember) {
		for _, m := range members {
			m.on(probeRPC, answerStatus(http.StatusUnauthorized))
		}
		time.Sleep(time.Minute) // so that these calls begin with a probe
		ctx := within(t, time.Hour)
		wantResult(t, write(ctx, c), ErrPermissionDenied)
		wantResult(t, c.Admin(ctx, transferLeader), ErrPermissionDenied)
		wantResult(t, ctx.Err(), nil)
	})
}

func TestWriteIsNotResentAfterAFailover(t *testing.T) {
	withMembers(t, func(t *testing.T, c *Client, members []*fakeMember) {
		members[0].on("Write", answerAfter(5*time.Second))
		members[0].on("GetLock", answerAfter(never))
		go getLock(t.Context(), c)
		wantResult(t, write(t.Context(), c), nil)
		members[1].wantCalls(t, "GetLock", "[2s]")
		members[1].wantCalls(t, "Write", "[]")
	})
}

func TestKeepAliveIsRepeatedOnTheOnlyMemberLeft(t *testing.T) {
	for name, first := range map[string]http.HandlerFunc{
		"silence": answerAfter(never),
		"failure": answerStatus(http.StatusBadGateway),
	} {
		t.Run(name, func(t *testing.T) {
			withMembers(t, func(t *testing.T, c *Client, members []*fakeMember) {
				members[0].once("KeepAlive", first)
				members[1].down.Store(true)
				members[2].down.Store(true)
				_, err := c.Do(within(t, 2100*time.Millisecond), keepAliveRequest)
				wantResult(t, err, nil)
			})
		})
	}
}

// A busy member may take longer than a TTL to accept another connection.
func TestSlowKeepAliveKeepsItsOnlyConnection(t *testing.T) {
	withMembers(t, func(t *testing.T, c *Client, members []*fakeMember) {
		for _, m := range members {
			m.dark.Store(true)
		}
		members[0].once("KeepAlive", answerAfter(9*time.Second))
		_, err := c.Do(within(t, time.Minute), keepAliveRequest)
		wantResult(t, err, nil)
		_, err = c.Do(within(t, time.Second), keepAliveRequest)
		wantResult(t, err, nil)
	})
}

func TestRetryOnASlowServiceGetsTimeToFinish(t *testing.T) {
	withMembers(t, func(t *testing.T, c *Client, members []*fakeMember) {
		members[0].on("OpenSession", answerAfter(never))
		members[2].on("OpenSession", answerAfter(never))
		members[1].on("OpenSession", answerAfter(4*time.Second))
		open := &pb.Request{Op: &pb.Request_OpenSession{OpenSession: new(pb.OpenSessionRequest)}}
		_, err := c.NewCall(t.Context(), open, MinRetryAfter).Run(within(t, time.Minute))
		wantResult(t, err, nil)
		members[1].wantCalls(t, "OpenSession", "[250ms]")
	})
}

// A bubble's timers are never late, so this test moves the time at which they were due.
func TestStatusReportsAStall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		call := New(nil).NewCall(t.Context(), keepAliveRequest, time.Second)
		call.ctx = t.Context() // as in Run
		call.schedule(time.Hour)
		call.timer.Stop()
		call.due = call.due.Add(-time.Hour - 50*time.Second)
		for _, when := range []string{"before its timer fires", "in the retry", "in the next retry"} {
			if late, _ := call.Status(); late != 50*time.Second {
				t.Errorf("%s: got %v", when, late)
			}
			call.begin()
			time.Sleep(time.Second)
		}
	})
}

func TestRejectedClientIsRetriedForFifteenSeconds(t *testing.T) {
	withMembers(t, func(t *testing.T, c *Client, members []*fakeMember) {
		for _, m := range members {
			m.on("GetLock", answerStatus(http.StatusUnauthorized))
		}
		err := getLock(within(t, time.Second), c)
		wantResult(t, err, context.DeadlineExceeded)
		wantResult(t, err, ErrPermissionDenied)

		start := time.Now()
		wantResult(t, getLock(within(t, time.Minute), c), ErrPermissionDenied)
		if took := time.Since(start); took < 15*time.Second || took > 16*time.Second {
			t.Errorf("the call failed after %v", took)
		}
	})
}

func TestTimeoutNamesTheFailureOfEachMember(t *testing.T) {
	withMembers(t, func(t *testing.T, c *Client, members []*fakeMember) {
		members[0].on("GetLock", answerReason(pb.Reason_REASON_NOT_LOGGED))
		members[1].down.Store(true)
		members[2].on("GetLock", answerAfter(never))
		message := fmt.Sprint(getLock(within(t, time.Minute), c))
		for route, want := range []string{"injected", "connection refused", "no response, or no leader"} {
			want = c.network.routes[route].endpoint.address + ": " + want
			if !strings.Contains(message, want) {
				t.Errorf("%q does not contain %q", message, want)
			}
		}
	})
}

func TestWriteFirstProbesASilentMember(t *testing.T) {
	withMembers(t, func(t *testing.T, c *Client, members []*fakeMember) {
		for range 3 { // each response shows that the member is alive
			time.Sleep(time.Second)
			wantResult(t, write(t.Context(), c), nil)
		}
		time.Sleep(2 * time.Second)
		wantResult(t, getLock(t.Context(), c), nil)
		members[0].wantCalls(t, probeRPC, "[0s]")

		time.Sleep(2 * time.Second)
		members[0].on(probeRPC, answerAfter(never))
		members[0].on("Write", answerAfter(never))
		err := write(within(t, time.Millisecond), c)
		if !errors.Is(err, context.DeadlineExceeded) || errors.Is(err, ErrOutcomeUnknown) {
			t.Errorf("got %v for a write that was never sent", err)
		}
		wantResult(t, write(t.Context(), c), nil)
		members[0].wantCalls(t, "Write", "[1s 2s 3s]")
	})
}

func TestWriteIsRetriedIfItGotNoConnection(t *testing.T) {
	withMembers(t, func(t *testing.T, c *Client, members []*fakeMember) {
		synctest.Wait()
		members[0].down.Store(true)
		c.network.verified().http.CloseIdleConnections()
		wantResult(t, write(t.Context(), c), nil)
	})
}

func TestSlowWriteIsGivenUp(t *testing.T) {
	withMembers(t, func(t *testing.T, c *Client, members []*fakeMember) {
		members[0].on("Write", answerAfter(11*time.Second))
		wantResult(t, write(t.Context(), c), ErrOutcomeUnknown)
	})
}

func TestResentAttemptCausesNoFailover(t *testing.T) {
	for _, size := range []int{3, 5} {
		synctest.Test(t, func(t *testing.T) {
			f := newFakeCluster(t, size)
			c := f.connect(t)
			f.members[0].on("GetLock", answerAfter(time.Minute))
			req := &pb.Request{Op: &pb.Request_GetLock{GetLock: new(pb.GetLockRequest)}}
			call := c.NewCall(t.Context(), req, 15*time.Second)
			time.AfterFunc(time.Second, call.RetryNow)
			_, _ = call.Run(within(t, 10*time.Second))
			f.members[0].wantCalls(t, "GetLock", "[0s 1s]")
			f.members[1].wantCalls(t, dials, "[]")
		})
	}
}

func TestProbeNeedsNoPermission(t *testing.T) {
	withMembers(t, func(t *testing.T, c *Client, members []*fakeMember) {
		members[0].on(probeRPC, answerReason(pb.Reason_REASON_PERMISSION_DENIED))
		time.Sleep(time.Minute)
		wantResult(t, write(t.Context(), c), nil)
		members[0].wantCalls(t, probeRPC, "[0s 1m0s]")
	})
}

func TestOversizedResponseIsRejected(t *testing.T) {
	withMembers(t, func(t *testing.T, c *Client, members []*fakeMember) {
		members[0].once("GetLock", func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "application/proto")
			chunk := make([]byte, 1<<20)
			for range 65 {
				_, _ = w.Write(chunk)
			}
		})
		wantResult(t, getLock(t.Context(), c), ErrLimitExceeded)
	})
}

// lkactor run stops a job once a keepalive is a third of the TTL late. It promises to survive an
// outage of about a quarter, even one that begins just as a keepalive is sent.
func TestDialedKeepAliveOutlastsAnOutageOfAQuarterOfTheTTL(t *testing.T) {
	const ttl = 15 * time.Second
	for name, outage := range map[string]func(*fakeMember){
		"no leader": func(m *fakeMember) {
			m.on(probeRPC, answerReason(pb.Reason_REASON_NOT_LOGGED))
			m.on("KeepAlive", answerReason(pb.Reason_REASON_NOT_LOGGED))
		},
		"restart": func(m *fakeMember) {
			m.down.Store(true)
			m.on(probeRPC, answerStatus(http.StatusBadGateway))
			m.on("KeepAlive", answerStatus(http.StatusBadGateway))
		},
		"the keepalive is lost": func(m *fakeMember) {
			m.down.Store(true)
			m.on("KeepAlive", answerAfter(never))
		},
	} {
		t.Run(name, func(t *testing.T) {
			withMembers(t, func(t *testing.T, c *Client, members []*fakeMember) {
				for _, m := range members {
					outage(m)
					time.AfterFunc(ttl/4, func() {
						m.down.Store(false)
						m.on(probeRPC, nil)
						m.on("KeepAlive", nil)
					})
				}
				_, err := keepAlive(within(t, ttl/3), c)
				wantResult(t, err, nil)
			})
		})
	}
}

func TestClientWithoutAPIKeySendsNone(t *testing.T) {
	withMembers(t, func(t *testing.T, c *Client, members []*fakeMember) {
		members[0].on("GetLock", func(w http.ResponseWriter, r *http.Request) {
			if values := r.Header.Values("Authorization"); values != nil {
				t.Errorf("got the credentials %q", values)
			}
			answerAfter(0)(w, r)
		})
		wantResult(t, getLock(t.Context(), c), nil)
	})
}

// A timer cannot be stopped once it has fired, as when a refusal arrives just at the timeout.
func TestWriteIsSentOnceAfterARefusalAndALateTimer(t *testing.T) {
	for _, late := range []time.Duration{ms, 10 * ms, 30 * ms} { // in the backoff, the probe and the retry
		withMembers(t, func(t *testing.T, c *Client, members []*fakeMember) {
			m := members[0]
			call := c.NewCall(t.Context(), writeRequest("v"), 0)
			m.on(probeRPC, answerAfter(20*ms))
			m.on("Write", func(w http.ResponseWriter, r *http.Request) {
				m.on("Write", answerAfter(20*ms))
				time.AfterFunc(late, call.attempt)
				noLeader(w, r)
			})
			_, err := call.Run(t.Context())
			if retries := len(m.calls("Write")) + len(m.calls("Batch")) - 1; err != nil || retries != 1 {
				t.Errorf("with a timer that is %v late: got %v after %d retries", late, err, retries)
			}
		})
	}
}

func TestEndpointFailureIsSafeToPrint(t *testing.T) {
	cfg := Config{Endpoints: []string{"localhost:7411"}}
	failures := map[string]error{"localhost:7411": errors.New("\x1b[2J\nforged")}
	const want = `localhost:7411: "\x1b[2J\nforged"`
	if got := describeEndpoints(cfg, failures, nil); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

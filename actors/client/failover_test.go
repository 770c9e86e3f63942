package client_test

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/admin"
	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/server"
	"github.com/leasekeeper/lkactor/actors/testutil/logtest"
	"github.com/leasekeeper/lkactor/sequencer/access"
	"github.com/leasekeeper/lkactor/sequencer/pb"
	"github.com/leasekeeper/lkactor/sequencer/pb/pbconnect"
)

// A fault handles a request in place of the server, or returns false to let it through.
type fault func(http.ResponseWriter, *http.Request) bool

// A front is a reverse proxy that stands in for one member.
type front struct {
	address string
	tls     *tls.Config // for clients; valid for every front
	fault   atomic.Pointer[fault]
}

// newFront starts a front for target. The protocol is "http", "https" (HTTP/1.1 only) or "h2".
func newFront(t *testing.T, target, protocol string) *front {
	proxy := newProxy(t, target, func(*http.Request) bool { return false })
	f := &front{address: proxy.Listener.Addr().String()}
	next := proxy.Config.Handler
	f.set(nil)
	proxy.Config.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		r.Body = io.NopCloser(bytes.NewReader(body))
		r.ContentLength = int64(len(body))
		handled := false
		if handle := *f.fault.Load(); handle != nil {
			handled = handle(w, r)
		}
		if !handled {
			next.ServeHTTP(w, r)
		}
	})
	proxy.EnableHTTP2 = protocol == "h2"
	if protocol == "http" {
		proxy.Start()
		return f
	}
	proxy.StartTLS()
	f.tls = &tls.Config{RootCAs: x509.NewCertPool()}
	f.tls.RootCAs.AddCert(proxy.Certificate())
	return f
}

func (f *front) set(handle fault) { f.fault.Store(&handle) }

func isProbe(r *http.Request) bool { return r.URL.Path == pbconnect.LockServiceListEventsProcedure }

func freeze(_ http.ResponseWriter, r *http.Request) bool {
	<-r.Context().Done()
	return true
}

func errorPage(status int) fault {
	return func(w http.ResponseWriter, _ *http.Request) bool {
		http.Error(w, "<html><body>Sorry</body></html>", status)
		return true
	}
}

var overloaded = &pb.Error{
	Reason:     pb.Reason_REASON_NOT_LOGGED,
	Message:    "overloaded",
	RetryAfter: durationpb.New(time.Second),
}

func reject(reason pb.Reason) fault { return rejectWith(pb.Errorf(reason, "injected")) }

func rejectWith(rejection *pb.Error) fault {
	return func(w http.ResponseWriter, r *http.Request) bool {
		detail, _ := connect.NewErrorDetail(rejection)
		err := connect.NewError(connect.CodeUnavailable, rejection)
		err.AddDetail(detail)
		w.Header().Set("Lkactor-Reason", rejection.Reason.String())
		_ = connect.NewErrorWriter().Write(w, r, err)
		return true
	}
}

func dialConfig(t *testing.T, cfg client.Config) *client.Client {
	c, err := client.Dial(timeout(t, time.Minute), cfg)
	check(t, err)
	t.Cleanup(func() { _ = c.Close() })
	return c
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

func TestProxyErrors(t *testing.T) {
	target, _ := serve(t, startEngine(t), server.Config{})
	proxy := newFront(t, target, "http")
	c := dial(t, proxy.address)
	ctx := timeout(t, time.Minute)
	direct := dial(t, target)
	l := acquire(t, open(t, direct, "a"), "L")
	for status, writeErr := range map[int]error{
		401: nil,
		404: nil,
		429: nil,
		502: client.ErrOutcomeUnknown,
		503: client.ErrOutcomeUnknown,
		504: client.ErrOutcomeUnknown,
	} {
		failOnce := func(procedure string) {
			var failed atomic.Bool
			proxy.set(func(w http.ResponseWriter, r *http.Request) bool {
				if r.URL.Path != procedure {
					return false
				}
				if failed.Swap(true) {
					return false
				}
				return errorPage(status)(w, r)
			})
		}
		failOnce(pbconnect.LockServiceGetLockProcedure)
		_, err := admin.New(c).GetLock(ctx, "L")
		check(t, err)
		failOnce(pbconnect.LockServiceWriteProcedure)
		wantError(t, c.Write(ctx, "L", "k", "v", l.Token()), writeErr)
	}
}

// A TCP load balancer ties each connection to one member, so the client must open a new connection
// to get away from a broken member.
func TestReconnectThroughLoadBalancer(t *testing.T) {
	target, _ := serve(t, startEngine(t), server.Config{})
	balancer := newFront(t, target, "h2")
	c := dialConfig(t, client.Config{Endpoints: []string{balancer.address}, TLS: balancer.tls})
	var broken atomic.Value
	balancer.set(func(w http.ResponseWriter, r *http.Request) bool {
		broken.CompareAndSwap(nil, r.RemoteAddr) // only the first connection is broken
		if broken.Load() != r.RemoteAddr {
			return false
		}
		return reject(pb.Reason_REASON_NOT_LOGGED)(w, r)
	})
	_, err := admin.New(c).GetLock(timeout(t, time.Minute), "L")
	check(t, err)
}

func TestProbesAndKeepAliveBatchesAreMarkedImmediate(t *testing.T) {
	t.Parallel()
	target, _ := serve(t, startEngine(t), server.Config{})
	proxy := newFront(t, target, "http")
	var batched atomic.Bool
	proxy.set(func(w http.ResponseWriter, r *http.Request) bool {
		body, _ := io.ReadAll(r.Body)
		r.Body = io.NopCloser(bytes.NewReader(body))
		var batch pb.BatchRequest
		const envelopeBytes = 5
		keepAlives := false
		if r.URL.Path == pbconnect.LockServiceBatchProcedure {
			err := proto.Unmarshal(body[envelopeBytes:], &batch)
			keepAlives = err == nil && batch.Requests[0].GetKeepAlive() != nil
		}
		marked := r.Header.Get("Lkactor-Immediate") == "1"
		if want := keepAlives || isProbe(r); marked != want {
			t.Errorf("%s %v: marked is %v", r.URL.Path, &batch, marked)
		}
		if keepAlives {
			batched.Store(true)
		}
		// Freeze unary keepalives. The next one then overlaps a stuck attempt, so it is sent in a
		// batch.
		if r.URL.Path == pbconnect.LockServiceKeepAliveProcedure {
			return freeze(w, r)
		}
		return false
	})
	c := dial(t, proxy.address)
	for range 3 {
		open(t, c, "a", client.SessionTTL(3*time.Second))
	}
	eventually(t, "a batch of keepalives", batched.Load)
}

func TestSessionBatchesStaySmall(t *testing.T) {
	target, _ := serve(t, startEngine(t), server.Config{})
	member := newFront(t, target, "http")
	member.set(func(_ http.ResponseWriter, r *http.Request) bool {
		if r.ContentLength > 64<<10 {
			t.Errorf("%s has a body of %d bytes", r.URL.Path, r.ContentLength)
		}
		return false
	})
	c := dial(t, member.address)
	var wg sync.WaitGroup
	for i := range 300 {
		lock := fmt.Sprint(strings.Repeat("x", 1000), i)
		wg.Go(func() {
			err := c.WithLock(t.Context(), lock, doNothing)
			wantError(t, err, nil)
		})
	}
	wg.Wait()
}

func TestOverloadIsRetried(t *testing.T) {
	inBubble(t, func(t *testing.T, engine *actors.Engine, direct *client.Client) {
		var rejections atomic.Int32
		limit := access.OverloadError("in_flight", 1)
		c := newClient(t, func(ctx context.Context, req *pb.Request) (*pb.Response, error) {
			remaining := rejections.Add(-1)
			if remaining >= 0 {
				return limit.Response(), nil
			}
			return transportOf(engine).RoundTrip(ctx, req)
		})
		s := open(t, c, "a")
		rejections.Store(3)
		acquire(t, s, "L")
		rejections.Store(3)
		check(t, s.Close())
		wantLock(t, direct, "L", "")

		limit = access.LimitError("sessions", 1) // a quota, which retrying would not help
		rejections.Store(1)
		_, err := c.NewSession(t.Context(), "b")
		wantError(t, err, client.ErrLimitExceeded)
		limit = access.OverloadError("a limit of a later version", 1)
		rejections.Store(1000)
		_, err = c.NewSession(timeout(t, time.Second), "b")
		wantError(t, err, client.ErrLimitExceeded, context.DeadlineExceeded)
	})
}

func TestRefusedSessionWaitsLongerEachTime(t *testing.T) {
	inBubble(t, func(t *testing.T, engine *actors.Engine, _ *client.Client) {
		var attempts []time.Time
		c := newClient(t, func(ctx context.Context, req *pb.Request) (*pb.Response, error) {
			if req.GetOpenSession() != nil {
				attempts = append(attempts, time.Now())
				if len(attempts) <= 5 {
					return overloaded.Response(), nil
				}
			}
			return transportOf(engine).RoundTrip(ctx, req)
		})
		open(t, c, "a")
		for i, seconds := range []time.Duration{1, 2, 4, 4, 4} {
			least := seconds * time.Second
			if pause := attempts[i+1].Sub(attempts[i]); pause < least || pause > 2*least {
				t.Errorf("pause %d was %v, want %v to %v", i+1, pause, least, 2*least)
			}
		}
	})
}

func TestKeepAlivesInProgressAreLimited(t *testing.T) {
	inBubble(t, func(t *testing.T, engine *actors.Engine, _ *client.Client) {
		const limit = 2048
		const sessions = 2100
		var sent atomic.Int32
		c := newClient(t, func(ctx context.Context, req *pb.Request) (*pb.Response, error) {
			if req.GetKeepAlive() != nil {
				sent.Add(1)
				sleep(ctx, time.Second)
			}
			return transportOf(engine).RoundTrip(ctx, req)
		})
		for range sessions {
			open(t, c, "job")
		}
		time.Sleep(defaultTTL/3 + time.Second/2)
		wantEqual(t, "keepalives before the first response", sent.Load(), limit)
		time.Sleep(time.Second)
		wantEqual(t, "keepalives after it", sent.Load(), sessions)
	})
}

func TestOutageAndLostLeaseAreLogged(t *testing.T) {
	t.Parallel()
	address, srv := serve(t, startEngine(t), server.Config{})
	var log logtest.Buffer
	logger := slog.New(slog.NewTextHandler(&log, nil))
	c := dialConfig(t, client.Config{Endpoints: []string{address}, Logger: logger})
	var s *client.Session
	var l *client.Lease
	for l == nil { // on a busy machine, the session can expire before it has the lock
		var err error
		s = open(t, c, "a", client.SessionTTL(2*time.Second))
		l, err = s.Acquire(t.Context(), "L")
		if !errors.Is(err, client.ErrSessionNotFound) {
			check(t, err)
		}
	}
	check(t, srv.Close())
	<-l.Context().Done()
	s.Detach()
	check(t, c.Close())
	// A busy machine can stall the test itself.
	const cause = "expired: the last keepalive succeeded at .*(connection refused|stalled)"
	wantMessage(t, context.Cause(l.Context()), cause)
	wantMessage(t, errors.New(log.String()), "keepalive is overdue|stalled")
	wantMessage(t, errors.New(log.String()), `msg="lease lost" session=a lock=L token=1 cause="`+cause)
}

package server

import (
	"bytes"
	"context"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/leasekeeper/lkactor/actors/server/internal/gauge"
	"github.com/leasekeeper/lkactor/actors/server/internal/memory"
	"github.com/leasekeeper/lkactor/sequencer/access"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// An exchange is an authenticated HTTP request, or a message on a WebSocket. It has the user, and
// counts what the request occupies against that user's limits. Handlers get it from their context.
// It is valid until the handler returns.
type exchange struct {
	*access.User
	server   *Server
	request  *http.Request
	response *http.ResponseController // nil on a WebSocket
	conn     *conn

	userName string // immutable, unlike User, so any goroutine may read it
	class    callClass
	usage    *userUsage
	quota    access.Quota
	calls    *gauge.Gauge  // that counts this call, or nil
	buffer   memory.Buffer // the request, and the response that is being sent
	body     bytes.Reader
	bodyRead bool
	closing  bool         // the user or the member has too many connections to keep this one
	rejected atomic.Int64 // the requests that a limit has rejected
}

type exchangeKey struct{}

// exchangeOf returns the exchange in the context of an RPC handler.
func exchangeOf(ctx context.Context) *exchange { return ctx.Value(exchangeKey{}).(*exchange) }

// authenticated rejects the requests that are unauthenticated or over their user's limits, and adds
// an exchange to the context of the rest.
func (s *Server) authenticated(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		x, err := s.beginExchange(r, callClasses()[r.URL.Path])
		if err != nil {
			s.rejectAnonymous(w, r, err)
			return
		}
		defer x.end()
		x.response = http.NewResponseController(w)
		if err := s.conns.adopt(x.conn, x.usage, connLimit(x.quota)); err != nil {
			// Close this connection, but serve the call first, because it may be a keepalive.
			w.Header().Set("Connection", "close")
			x.closing = true
			if err == errMemberFull {
				s.engine.RecordRejection(x.userName, errNoFiles(s.conns.maxOwned))
			}
		}

		if err := x.serve(func(ctx context.Context) { next.ServeHTTP(w, r.WithContext(ctx)) }); err != nil {
			writeError(w, r, err)
		}
		x.slowDown()
		finishStream(w, r)
	})
}

// beginExchange authenticates r. Unless it fails, the caller must call end.
func (s *Server) beginExchange(r *http.Request, class callClass) (*exchange, *pb.Error) {
	user, err := s.authenticate(r)
	if err != nil {
		return nil, err
	}
	x := &exchange{
		User:     user,
		server:   s,
		request:  r,
		conn:     connOf(r),
		userName: user.Name,
		usage:    s.usageOf(user.Name),
		quota:    access.WithDefaults(user.Quota, s.engine.Quota()),
		class:    class,
	}
	x.conn.startCall()
	return x, nil
}

func (x *exchange) end() {
	if x.calls != nil {
		x.calls.Add(-1)
	}
	x.conn.endCall()
}

// serve calls handle with a context that has x, or returns an error if the user has too many calls.
// The call counts until end.
func (x *exchange) serve(handle func(context.Context)) *pb.Error {
	// Each class of call has its own count, so other calls cannot crowd out keepalives. A batch or an
	// acquire may be parked once for each session.
	limit := x.quota.InFlight + x.quota.Watches
	if x.class == mixedCall {
		limit += x.quota.Sessions // for parked polls
	}
	if !x.usage.calls[x.class].TryAdd(1, limit) {
		if !x.usage.excessCalls.TryAdd(1, maxExcessCalls) {
			panic(http.ErrAbortHandler)
		}
		x.calls = &x.usage.excessCalls
		return x.reject(access.OverloadError("calls", limit))
	}
	x.calls = &x.usage.calls[x.class]

	x.buffer = x.usage.memory.NewBuffer(x.quota)
	defer x.buffer.Release()
	handle(context.WithValue(x.request.Context(), exchangeKey{}, x))
	return nil
}

// startWatch counts a long-lived stream against the user's quota until the caller calls end.
func (x *exchange) startWatch() (end func(), err *pb.Error) {
	if !x.usage.watches.TryAdd(1, x.quota.Watches) {
		return nil, x.reject(access.LimitError("watches", x.quota.Watches))
	}
	return func() { x.usage.watches.Add(-1) }, nil
}

// startHistoryCall counts a call against maxHistoryCalls until the caller calls end.
func (x *exchange) startHistoryCall() (end func(), err *pb.Error) {
	if !x.usage.history.TryAdd(1, maxHistoryCalls) {
		return nil, x.reject(access.OverloadError("history_calls", maxHistoryCalls))
	}
	return func() { x.usage.history.Add(-1) }, nil
}

// reject records that a limit has rejected a request, and returns err.
func (x *exchange) reject(err *pb.Error) *pb.Error {
	x.rejected.Add(1)
	x.server.engine.RecordRejection(x.userName, err)
	return err
}

// slowDown delays the end of a call if its user's requests are being rejected at a high rate.
func (x *exchange) slowDown() {
	n := int(x.rejected.Load())
	// Never delay an HTTP/2 call whose body is unread, because the body blocks the other calls on
	// its connection until the stream ends.
	blocksConnection := x.request.ProtoMajor == 2 && !x.bodyRead
	if n == 0 || blocksConnection {
		return
	}
	ctx, cancel := context.WithTimeout(x.request.Context(), maxRejectionDelay)
	defer cancel()
	if err := x.usage.rejections.WaitN(ctx, 1+n/itemsPerRejection); err != nil {
		<-ctx.Done() // WaitN fails at once if the wait would outlast the deadline
	}
}

// readBody reads the request's body into memory that counts against the user's limit. It does not
// wait for space, because an unread HTTP/2 body would block the other calls on its connection.
func (x *exchange) readBody() ([]byte, *pb.Error) {
	body, err := x.buffer.ReadBody(x.request.Body, x.request.ContentLength, x.class != regularCall)
	if err.GetReason() == pb.Reason_REASON_LIMIT_EXCEEDED {
		return nil, x.reject(err)
	}
	x.bodyRead = err == nil
	return body, err
}

// extend prepares a long-lived stream for its next message. It restarts the write timeout and
// authenticates the request again, so that a change to the user's keys or roles takes effect.
func (x *exchange) extend() *pb.Error {
	_ = x.response.SetWriteDeadline(time.Now().Add(writeTimeout))
	user, err := x.server.authenticate(x.request)
	if err == nil {
		x.User = user
	}
	return err
}

// extendInBackground removes the read timeout of a stream that waits for its client, and calls
// extend periodically until the caller calls stop. It aborts the stream once the credentials are no
// longer valid.
func (x *exchange) extendInBackground() (stop func()) {
	_ = x.response.SetReadDeadline(time.Time{})
	ctx, cancel := context.WithCancel(x.request.Context())
	var extending sync.WaitGroup
	extending.Go(func() {
		for x.extend() == nil {
			select {
			case <-time.After(progressInterval):
			case <-ctx.Done():
				return
			}
		}
		_ = x.response.SetReadDeadline(time.Now())
		_ = x.response.SetWriteDeadline(time.Now())
	})
	return func() {
		cancel()
		extending.Wait()
	}
}

package server

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/leasekeeper/lkactor/sequencer/access"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// An exchange is an authenticated HTTP request. It is valid until the handler returns.
type exchange struct {
	requestUser
	server       *Server
	request      *http.Request
	response     *http.ResponseController
	authenticate authenticator

	userName string // immutable, unlike requestUser, so any goroutine may read it
	class    callClass
	usage    *userUsage
	quota    access.Quota
	buffer   buffer // the request, and the response that is being sent
	body     bytes.Reader
	bodyRead bool
	rejected atomic.Int64 // the requests that a limit has rejected
}

type exchangeKey struct{}

// exchangeOf returns the exchange in the context of an RPC handler.
func exchangeOf(ctx context.Context) *exchange { return ctx.Value(exchangeKey{}).(*exchange) }

// authenticated rejects the requests that are unauthenticated or over their user's limits, and adds
// an exchange to the context of the rest.
func (s *Server) authenticated(authenticate authenticator, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		id, err := authenticate(r)
		if err != nil {
			s.rejectAnonymous(w, r, err)
			return
		}
		x := &exchange{
			requestUser: id, server: s, request: r, response: http.NewResponseController(w), authenticate: authenticate,
			userName: id.Name, usage: s.usageOf(id.Name), quota: id.Quota.Or(s.engine.Quota()),
			class: callClasses()[r.URL.Path],
		}
		q := &x.quota
		if c, public := r.Context().Value(connKey{}).(*conn); public {
			c.startCall()
			defer c.endCall()
			if !s.conns.adopt(c, x.usage, q.Sessions+q.Watches+q.InFlight) {
				// The user has too many connections. Close this one, but serve the call first,
				// because it may be a keepalive.
				w.Header().Set("Connection", "close")
			}
		}
		calls, limit := &x.usage.calls[x.class], q.InFlight+q.Watches
		if x.class == mixedCall {
			limit += q.Sessions // for parked polls
		}
		admitted := calls.tryAdd(1, limit)
		if !admitted {
			if calls = &x.usage.excessCalls; !calls.tryAdd(1, maxExcessCalls) {
				panic(http.ErrAbortHandler)
			}
		}
		defer calls.add(-1)
		if admitted {
			x.serve(w, next)
		} else {
			writeError(w, r, x.reject(access.OverloadError("calls", limit)))
		}
		if !id.forwarded { // for a forwarded call, the follower does both
			x.slowDown()
			finishStream(w, r)
		}
	})
}

func (x *exchange) serve(w http.ResponseWriter, handler http.Handler) {
	x.buffer = x.newBuffer()
	defer x.buffer.release()
	handler.ServeHTTP(w, x.request.WithContext(context.WithValue(x.request.Context(), exchangeKey{}, x)))
}

// startWatch counts a long-lived stream against the user's quota until the caller calls end.
func (x *exchange) startWatch() (end func(), err *pb.Error) {
	if !x.usage.watches.tryAdd(1, x.quota.Watches) {
		return nil, x.reject(access.LimitError("watches", x.quota.Watches))
	}
	return func() { x.usage.watches.add(-1) }, nil
}

func (x *exchange) newBuffer() buffer {
	return buffer{usage: x.usage, limit: max(minBufferBytes, x.quota.InFlight*bufferBytesPerRequest)}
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
	if n == 0 || x.request.ProtoMajor == 2 && !x.bodyRead {
		return
	}
	ctx, cancel := context.WithTimeout(x.request.Context(), maxRejectionDelay)
	defer cancel()
	if x.usage.rejections.WaitN(ctx, 1+n/itemsPerRejection) != nil {
		<-ctx.Done()
	}
}

// readBody reads the request's body into memory that counts against the user's limit. It does not
// wait for space, because an unread HTTP/2 body would block the other calls on its connection.
func (x *exchange) readBody() ([]byte, *pb.Error) {
	r, body := x.request, []byte(nil)
	for {
		// The extra byte lets Read report the end of a body whose length is known.
		need := int(min(max(r.ContentLength, int64(len(body))), maxRequestBytes+1))
		if need > maxRequestBytes {
			return nil, x.reject(access.LimitError("request_bytes", maxRequestBytes))
		}
		if len(body) == cap(body) {
			more := max(need, itemBytes) + 1
			if err := x.buffer.grow(more, x.class != regularCall && need <= maxReservedBodyBytes); err != nil {
				return nil, x.reject(err)
			}
			body = slices.Grow(body, more)
		}
		n, err := r.Body.Read(body[len(body):cap(body)])
		body = body[:len(body)+n]
		if err == io.EOF && len(body) <= maxRequestBytes {
			x.bodyRead = true
			return body, nil
		} else if err != nil && err != io.EOF {
			return nil, pb.Errorf(pb.Reason_REASON_NOT_LOGGED, "read request body: %v", err)
		}
	}
}

// extend prepares a long-lived stream for its next message. It restarts the write timeout and
// authenticates the request again, so that a change to the user's keys or roles takes effect.
func (x *exchange) extend() *pb.Error {
	_ = x.response.SetWriteDeadline(time.Now().Add(writeTimeout))
	id, err := x.authenticate(x.request)
	if err == nil {
		x.requestUser = id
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
		_, _ = x.response.SetReadDeadline(time.Now()), x.response.SetWriteDeadline(time.Now())
	})
	return func() {
		cancel()
		extending.Wait()
	}
}

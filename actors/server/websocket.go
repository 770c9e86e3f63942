package server

import (
	"bytes"
	"context"
	"math"
	"net/http"
	"time"

	"github.com/coder/websocket"

	"github.com/leasekeeper/lkactor/sequencer/pb"
	"github.com/leasekeeper/lkactor/sequencer/request"
)

// This file serves the WebSocket of a busy client; see [pb.WebSocketPath]. Each message is an
// exchange of its own, so it is authenticated and limited like an HTTP call, and an idle socket
// counts only as a connection. Anything unusual closes the socket, and the client then gets the
// details from an ordinary call.

// serveWebSocket upgrades the connection of r, and serves it until it ends.
func (s *Server) serveWebSocket(w http.ResponseWriter, r *http.Request) {
	if !s.webSockets.TryAcquire(1) {
		panic(http.ErrAbortHandler) // Shutdown is waiting
	}
	defer s.webSockets.Release(1)

	var ws *websocket.Conn
	s.authenticated(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if exchangeOf(r.Context()).closing {
			writeError(w, r, errCannotPark())
			return
		}
		ws, _ = websocket.Accept(w, r, nil) // which responds to errors, such as a foreign origin
	})).ServeHTTP(w, r)
	if ws == nil {
		return
	}
	c := connOf(r)
	defer s.conns.update(c.accepted, http.StateClosed) // net/http no longer reports it
	defer func() { _ = ws.CloseNow() }()
	defer c.socket.Close()

	// Nothing reads during a request, because a second goroutine would slow every request down. A
	// poll whose client has gone therefore lasts until its timeout, at most one for each session.
	defer context.AfterFunc(s.stopping, func() { _ = c.socket.SetReadDeadline(time.Now()) })()
	ws.SetReadLimit(pb.MaxWebSocketRequest) // such a message always fits into its user's memory
	var buffer bytes.Buffer
	for s.stopping.Err() == nil {
		_, message, err := ws.Reader(context.Background())
		if err != nil {
			return
		}
		buffer.Reset()
		if _, err := buffer.ReadFrom(message); err != nil || !s.serveMessage(r, ws, buffer.Bytes()) {
			return
		}
	}
}

// awaitWebSockets waits until the WebSockets of a stopping server have answered their last requests.
func (s *Server) awaitWebSockets(ctx context.Context) error {
	if !s.webSockets.TryAcquire(math.MaxInt64) { // Acquire would fail if ctx is already done
		if err := s.webSockets.Acquire(ctx, math.MaxInt64); err != nil {
			return err
		}
	}
	s.webSockets.Release(math.MaxInt64)
	return nil
}

// serveMessage answers one request on the WebSocket that r has opened, and reports whether it has.
func (s *Server) serveMessage(r *http.Request, ws *websocket.Conn, data []byte) (answered bool) {
	x, err := s.beginExchange(r, mixedCall)
	if err != nil {
		return false
	}
	defer x.end()
	_ = x.serve(func(ctx context.Context) {
		req, err := decode(x, &inbound{data, unmarshalBinary}, (*pb.Request)(nil))
		if err != nil || !request.Is(req, request.Session) {
			return
		}
		resp, err := s.roundTrip(ctx, x.User, req)
		if err != nil {
			resp = asError(err).Response()
		}
		x.slowDown() // after the response, it would delay the next request, which may keep a lease
		encoded, err := binaryCodec{}.Marshal(&outbound{resp, x})
		_ = x.conn.socket.SetWriteDeadline(time.Now().Add(writeTimeout))
		answered = err == nil && ws.Write(context.Background(), websocket.MessageBinary, encoded) == nil
	})
	return answered
}

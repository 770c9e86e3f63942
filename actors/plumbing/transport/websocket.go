package transport

import (
	"bytes"
	"context"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/coder/websocket"
	"google.golang.org/protobuf/proto"

	"github.com/leasekeeper/lkactor/actors/internal/timing"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

const (
	// A client is busy if busyCalls of its requests have succeeded in a row, within busyTime.
	busyCalls = 8
	busyTime  = time.Second
	// maxDialWait is how long a request waits for the dial that it begins. Without TLS, the dial
	// takes the idle HTTP connection, and a busy server is slow to accept another.
	maxDialWait = 50 * time.Millisecond
	// redialAfter is the least time between two dials of a WebSocket. It limits the cost of a proxy
	// that refuses them, and of callers whose timeouts keep closing them.
	redialAfter = 10 * time.Second
	// maxSocketAge is when a WebSocket is closed after its next response. A proxy that reloads, or
	// drains a member, waits for its tunnels to end, and a busy client's is never idle.
	maxSocketAge = time.Minute
)

// A shortcut sends the requests of sessions that come one at a time, and so share no batch. An HTTP
// call costs both sides more than the operation that it carries, so the shortcut opens a WebSocket
// once the client is busy.
//
// No request depends on the WebSocket. It is dialed in the background, and a request that it leaves
// unanswered is repeated as an ordinary call, which is safe because these requests are idempotent.
type shortcut struct {
	conn    *conn
	running atomic.Bool            // a goroutine is in run
	socket  atomic.Pointer[socket] // nil unless one is open

	// These belong to the caller of roundTrip.
	calls int // that have succeeded over HTTP since began
	began time.Time
}

type socket struct {
	*websocket.Conn
	close  context.CancelFunc // does not block
	idle   *time.Timer        // calls close
	opened time.Time
	buffer bytes.Buffer // for one response after another
}

// roundTrip sends req, whose encoding is encoded. Calls must not overlap.
func (s *shortcut) roundTrip(ctx context.Context, req *pb.Request, encoded []byte) (*pb.Response, error) {
	if s.calls >= busyCalls && time.Since(s.began) <= busyTime && s.running.CompareAndSwap(false, true) {
		dialing, dialed := context.WithCancel(ctx)
		go s.run(dialed)
		timing.Sleep(dialing, maxDialWait)
	}
	if socket := s.socket.Load(); socket != nil && len(encoded) <= pb.MaxWebSocketRequest {
		resp, err := socket.roundTrip(ctx, encoded)
		// Behind a load balancer, only a new call can get away from a member that has no leader.
		rejection := resp.GetError()
		failed := err != nil || rejection != nil && needsFailover(rejection)
		if failed || time.Since(socket.opened) > maxSocketAge {
			s.socket.CompareAndSwap(socket, nil)
			socket.close()
		}
		if err == nil {
			return resp, nil
		}
	}

	resp, err := s.conn.unary(ctx, req)
	if now := time.Now(); err != nil || now.Sub(s.began) > busyTime {
		s.calls, s.began = 0, now
	}
	if err == nil {
		s.calls++
	}
	return resp, err
}

// run dials a WebSocket, and offers it until it fails, is idle or old, or the conn is closed. It
// calls dialed once the dial has ended.
func (s *shortcut) run(dialed func()) {
	defer s.running.Store(false)
	next := time.Now().Add(redialAfter)
	if ws, err := s.dial(); err == nil {
		open, cancel := context.WithCancel(s.conn.closed)
		socket := &socket{Conn: ws, close: cancel, idle: time.AfterFunc(idleTimeout, cancel), opened: time.Now()}
		s.socket.Store(socket)
		dialed()
		<-open.Done()
		s.socket.Store(nil)
		socket.idle.Stop()
		_ = ws.CloseNow()
	}
	dialed()
	timing.Sleep(s.conn.closed, time.Until(next))
}

func (s *shortcut) dial() (*websocket.Conn, error) {
	defer s.conn.finishCall()
	ctx, cancel := context.WithTimeout(s.conn.closed, attemptTimeout)
	defer cancel()
	header := make(http.Header)
	s.conn.authorize(header)
	noRedirects := func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	ws, _, err := websocket.Dial(ctx, s.conn.url+pb.WebSocketPath, &websocket.DialOptions{
		HTTPClient: &http.Client{Transport: s.conn.http, CheckRedirect: noRedirects},
		HTTPHeader: header,
	})
	if err == nil {
		ws.SetReadLimit(maxResponseBytes)
	}
	return ws, err
}

// roundTrip sends an encoded request and returns its response. After an error, the caller must
// close the socket.
func (s *socket) roundTrip(ctx context.Context, encoded []byte) (*pb.Response, error) {
	s.idle.Reset(idleTimeout) // which exceeds the longest poll
	defer context.AfterFunc(ctx, s.close)()
	if err := s.Write(context.Background(), websocket.MessageBinary, encoded); err != nil {
		return nil, err
	}
	_, message, err := s.Reader(context.Background())
	if err != nil {
		return nil, err
	}
	s.buffer.Reset()
	if _, err := s.buffer.ReadFrom(message); err != nil {
		return nil, err
	}
	resp := new(pb.Response)
	if err := proto.Unmarshal(s.buffer.Bytes(), resp); err != nil {
		return nil, err
	}
	if resp.Result == nil {
		return nil, ErrIncompatible
	}
	return resp, nil
}

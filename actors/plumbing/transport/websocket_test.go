package transport

import (
	"context"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"github.com/coder/websocket"
	"google.golang.org/protobuf/proto"

	"github.com/leasekeeper/lkactor/actors/internal/resolve"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

var (
	releaseRequest = &pb.Request{Op: &pb.Request_Release{Release: &pb.ReleaseRequest{}}}
	// Only a WebSocket gives this response. An ordinary call gets an empty one.
	socketResponse = &pb.Response{Result: &pb.Response_Release{Release: &pb.ReleaseResponse{Released: true}}}
)

// busyConn returns a conn with an open WebSocket, on which the server responds with what respond
// returns, or stays silent if that is nil. closed is closed when the WebSocket has ended.
func busyConn(t *testing.T, respond func() *pb.Response) (c *conn, closed <-chan struct{}) {
	ended := make(chan struct{})
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != pb.WebSocketPath {
			w.Header().Set("Content-Type", "application/proto")
			return
		}
		defer close(ended)
		ws, _ := websocket.Accept(w, r, nil)
		defer ws.CloseNow()
		for {
			if _, _, err := ws.Read(context.Background()); err != nil {
				return
			}
			if resp := respond(); resp != nil {
				data, _ := proto.Marshal(resp)
				_ = ws.Write(context.Background(), websocket.MessageBinary, data)
			}
		}
	}))
	t.Cleanup(server.Close)
	c = newConn(t.Context(), Config{}, endpoint{address: server.Listener.Addr().String()}, new(resolve.Dialer))
	t.Cleanup(c.close)
	for c.sessions.shortcut.socket.Load() == nil {
		c.sessions.shortcut.calls, c.sessions.shortcut.began = busyCalls, time.Now()
		c.sessions.shortcut.roundTrip(t.Context(), releaseRequest, make([]byte, pb.MaxWebSocketRequest+1))
		time.Sleep(time.Millisecond)
	}
	return c, ended
}

func TestWebSocketEndsOnlyIfAnotherConnectionMayDoBetter(t *testing.T) {
	for name, tt := range map[string]struct {
		resp       *pb.Response
		passes, ok bool // the caller gets resp; the socket stays open
	}{
		"a result":    {socketResponse, true, true},
		"a rejection": {pb.Errorf(pb.Reason_REASON_SESSION_NOT_FOUND, "gone").Response(), true, true},
		"no leader":   {pb.Errorf(pb.Reason_REASON_NOT_LOGGED, "no leader").Response(), true, false},
		"no result":   {new(pb.Response), false, false},
	} {
		t.Run(name, func(t *testing.T) {
			var answered atomic.Bool
			c, closed := busyConn(t, func() *pb.Response {
				if answered.Swap(true) {
					return socketResponse
				}
				return tt.resp
			})
			resp, err := c.RoundTrip(t.Context(), releaseRequest)
			if err != nil || proto.Equal(resp, tt.resp) != tt.passes {
				t.Errorf("first response = %v, %v", resp, err)
			}
			resp, err = c.RoundTrip(t.Context(), releaseRequest)
			if err != nil || proto.Equal(resp, socketResponse) != tt.ok {
				t.Fatalf("second response = %v, %v", resp, err)
			}
			if !tt.ok {
				<-closed
			}
		})
	}
}

// Otherwise the next request would get the late response to the canceled one.
func TestCanceledRequestClosesItsWebSocket(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	c, closed := busyConn(t, func() *pb.Response {
		cancel()
		return nil
	})
	if resp, err := c.RoundTrip(ctx, releaseRequest); err == nil {
		t.Errorf("response = %v, want an error", resp)
	}
	<-closed
	if resp, err := c.RoundTrip(t.Context(), releaseRequest); err != nil || proto.Equal(resp, socketResponse) {
		t.Errorf("the next response = %v, %v", resp, err)
	}
}

func TestWebSocketResponseHasNothingOfThePreviousResponse(t *testing.T) {
	notReleased := &pb.Response{Result: &pb.Response_Release{Release: &pb.ReleaseResponse{}}}
	responses := make(chan *pb.Response, 1)
	c, _ := busyConn(t, func() *pb.Response { return <-responses })
	for _, want := range []*pb.Response{socketResponse, notReleased} {
		responses <- want
		if got, err := c.RoundTrip(t.Context(), releaseRequest); err != nil || !proto.Equal(got, want) {
			t.Errorf("response = %v, %v, want %v", got, err, want)
		}
	}
}

func TestOldWebSocketEndsAfterItsResponse(t *testing.T) {
	c, closed := busyConn(t, func() *pb.Response { return socketResponse })
	c.sessions.shortcut.socket.Load().opened = time.Now().Add(-2 * maxSocketAge)
	if resp, err := c.RoundTrip(t.Context(), releaseRequest); !proto.Equal(resp, socketResponse) {
		t.Errorf("response = %v, %v", resp, err)
	}
	if c.sessions.shortcut.socket.Load() != nil {
		t.Fatal("the WebSocket is still in use")
	}
	<-closed
}

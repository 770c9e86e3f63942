package server

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/leasekeeper/lkactor/sequencer"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

func TestForwardedCallEndsWhenLeaderChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newPipeListener()
		stalled := New(nil, Config{}).httpServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			<-r.Context().Done() // but the connection still answers pings
		}))
		go stalled.Serve(l)
		defer stalled.Close()
		peers := newPeers(func(ctx context.Context, _ string) (net.Conn, error) { return l.dial(ctx, "", "") })

		begin := time.Now()
		term, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		err := peers.get(term, "a").forward(t.Context(), localUser, []*sequencer.Call{{Request: new(pb.Request)}})
		if took := time.Since(begin); took != 3*time.Second+abortDelay || err.GetReason() != pb.Reason_REASON_OUTCOME_UNKNOWN {
			t.Errorf("got %v after %v, want an unknown outcome right after the term", err, took)
		}
	})
}

// A client may retry a Write after NOT_LOGGED, so a follower must report it only if it is certain.
func TestForwardingFailureReason(t *testing.T) {
	t.Parallel()
	leader := httptest.NewUnstartedServer(nil)
	leader.Config = New(nil, Config{}).httpServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		leader.Config.Close() // crashes after receiving the request
	}))
	leader.Start()
	defer leader.Close()
	frozen := listen(t) // completes the TCP handshake, but never responds
	defer frozen.Close()

	for _, c := range []struct {
		name, address string
		want          pb.Reason
	}{
		{"crashed", leader.Listener.Addr().String(), pb.Reason_REASON_OUTCOME_UNKNOWN},
		{"frozen", frozen.Addr().String(), pb.Reason_REASON_OUTCOME_UNKNOWN},
		{"down", "127.0.0.1:1", pb.Reason_REASON_NOT_LOGGED},
	} {
		peers := newPeers(func(context.Context, string) (net.Conn, error) { return net.Dial("tcp", c.address) })
		err := peers.get(t.Context(), "a").forward(t.Context(), localUser, []*sequencer.Call{{Request: new(pb.Request)}})
		if err.GetReason() != c.want {
			t.Errorf("%s leader: got %v (%v), want %v", c.name, err.GetReason(), err, c.want)
		}
	}
}

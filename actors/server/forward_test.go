package server

import (
	"context"
	"net"
	"net/http"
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
		peers := newPeers(func(ctx context.Context, _ string) (net.Conn, error) {
			return l.dial(ctx, "", "")
		})

		begin := time.Now()
		term, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		err := peers.get(term, "a").forward(t.Context(), localUser, []*sequencer.Call{{Request: new(pb.Request)}})
		took := time.Since(begin)
		if took != 3*time.Second+abortDelay || err.GetReason() != pb.Reason_REASON_OUTCOME_UNKNOWN {
			t.Errorf("got %v after %v, want an unknown outcome right after the term", err, took)
		}
	})
}

package sequencer

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/leasekeeper/lkactor/sequencer/access"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

func TestN2_HeldKeepAlivesDelayNoOtherRequest(t *testing.T) {
	for _, inFlight := range []int{8, 10_000} {
		synctest.Test(t, func(t *testing.T) {
			h := newHarness(t, Config{Inline: true, Quota: access.Quota{InFlight: inFlight}}, false)
			h.call("a open_session")
			for range 3*512 - 1 { // enough to fill a lane's share of three proposals
				h.send("a keep_alive", func(resp *pb.Response) {
					if err := resp.GetError(); err != nil {
						t.Errorf("in_flight %d: %v", inFlight, err)
					}
				})
				synctest.Wait()
			}
			h.journal.drain()
			start := time.Now()
			h.call("a close_session")
			if n := len(h.journal.drain()); n != 1 || time.Since(start) != 0 {
				t.Errorf("in_flight %d: the close took %d entries and %v", inFlight, n, time.Since(start))
			}
		})
	}
}

func TestN2_UrgentKeepAliveIsNotHeld(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t, Config{Inline: true}, false)
		h.call("a open_session")
		for request, want := range map[string]time.Duration{"a keep_alive": KeepAliveHold, "a keep_alive urgent: true": 0} {
			start := time.Now()
			h.call("%s", request)
			if got := time.Since(start); got != want {
				t.Errorf("%q took %v, want %v", request, got, want)
			}
		}
	})
}

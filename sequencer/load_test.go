package sequencer

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/leasekeeper/lkactor/sequencer/access"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// A loadHarness is a sequencer with an open session, whose scheduling delay the test controls.
type loadHarness struct {
	*harness
	delay atomic.Int64
}

func newLoadHarness(t *testing.T) *loadHarness {
	h := &loadHarness{harness: newHarness(t, Config{}, false)}
	h.load.Yield = func() { time.Sleep(time.Duration(h.delay.Load())) }
	h.call("holder open_session")
	return h
}

// keepAliveFor sends keepalives for d, with the given scheduling delay. All of them must succeed.
func (h *loadHarness) keepAliveFor(d, delay time.Duration) {
	h.delay.Store(int64(delay))
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
		h.send("holder keep_alive", func(resp *pb.Response) {
			if err := resp.GetError(); err != nil {
				h.t.Errorf("a keepalive failed: %v", err)
			}
		})
	}
}

// open opens a session through deliver, and returns the error.
func (h *loadHarness) open(user *access.User, deliver func(*Call) error) *pb.Error {
	replies := make(chan *pb.Response, 1)
	call := &Call{User: user, Request: h.parse("new open_session"), Reply: func(r *pb.Response) { replies <- r }}
	if err := deliver(call); err != nil {
		h.t.Fatal(err)
	}
	return (<-replies).GetError()
}

func (h *loadHarness) direct(call *Call) error { return h.Send(h.t.Context(), call) }

func (h *loadHarness) forwarded(call *Call) error {
	return h.Replica().Accept(h.t.Context(), []*Call{call})
}

func TestOverloadRefusesOnlyNewSessionsFromServers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newLoadHarness(t)
		h.keepAliveFor(time.Second, 100*time.Millisecond)
		for name, deliver := range map[string]func(*Call) error{"direct": h.direct, "forwarded": h.forwarded} {
			err := h.open(access.Local(), deliver)
			if err.GetReason() != pb.Reason_REASON_NOT_LOGGED || err.GetRetryAfter().AsDuration() != time.Second {
				t.Errorf("%s: got %v, want NOT_LOGGED with a time to retry", name, err)
			}
			if err := h.open(nil, deliver); err != nil {
				t.Errorf("%s: an embedded client got %v", name, err)
			}
		}

		h.keepAliveFor(2*time.Second, 0)
		if err := h.open(access.Local(), h.direct); err != nil {
			t.Errorf("after the overload: %v", err)
		}
	})
}

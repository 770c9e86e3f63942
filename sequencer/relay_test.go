package sequencer

import (
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/asynkron/protoactor-go/actor"
	"github.com/google/uuid"

	"github.com/leasekeeper/lkactor/sequencer/access"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// A relayHarness is a follower, and an actor that sends requests to its PID. The test plays the
// leader.
type relayHarness struct {
	*harness
	sender *actor.PID

	mu        sync.Mutex
	responses []string
}

func newRelayHarness(t *testing.T, config Config) *relayHarness {
	h := &relayHarness{harness: newHarness(t, config, true)}
	h.sessions["x"] = uuid.NewString()
	h.follow()
	h.journal.setFollowing(true)
	h.sender = h.system.Root.Spawn(actor.PropsFromFunc(func(ctx actor.Context) {
		if resp, ok := ctx.Message().(*pb.Response); ok {
			h.mu.Lock()
			defer h.mu.Unlock()
			h.responses = append(h.responses, describeResponse(resp))
		}
	}))
	return h
}

// request sends each line to the PID.
func (h *relayHarness) request(lines ...string) {
	for _, line := range lines {
		h.system.Root.RequestWithCustomSender(h.PID(), h.parse(line), h.sender)
	}
	synctest.Wait()
}

// open sends requests to open sessions with the given names.
func (h *relayHarness) open(names ...string) {
	for _, name := range names {
		h.request(name + " open_session")
	}
}

// wantForwarded checks that one batch, or none, was forwarded since the last call, and returns it.
// A request to open a session is described by that session's name.
func (h *relayHarness) wantForwarded(want ...string) []*Call {
	h.t.Helper()
	synctest.Wait()
	batches := h.journal.drainForwarded()
	calls := slices.Concat(batches...)
	var got []string
	for _, call := range calls {
		name := oneofName(call.Request)
		if req := call.Request.GetOpenSession(); req != nil {
			name = req.Name
		}
		got = append(got, name)
	}
	if len(batches) > 1 || !slices.Equal(got, want) {
		h.t.Fatalf("forwarded %v in %d batches, want %v", got, len(batches), want)
	}
	return calls
}

// wantResponses checks the responses that the sender has received since the last call.
func (h *relayHarness) wantResponses(want ...string) {
	h.t.Helper()
	synctest.Wait()
	h.mu.Lock()
	defer h.mu.Unlock()
	if !slices.Equal(h.responses, want) {
		h.t.Fatalf("got responses %q, want %q", h.responses, want)
	}
	h.responses = nil
}

// answer answers forwarded calls with a response that is described as "release".
func answer(calls ...*Call) {
	for _, call := range calls {
		call.Reply(&pb.Response{Result: &pb.Response_Release{Release: new(pb.ReleaseResponse)}})
	}
}

func TestRelayKeepsRequestsInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newRelayHarness(t, Config{})
		h.open("a", "b", "c")
		answer(h.wantForwarded("a")...)
		second := h.wantForwarded("b", "c")
		h.open("d")
		answer(second[1])
		h.wantForwarded()
		answer(second[0])
		answer(h.wantForwarded("d")...)
		h.wantResponses("release", "release", "release", "release")
	})
}

func TestRelayContinuesAfterAParkedRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newRelayHarness(t, Config{})
		h.request("x acquire seq:1 lock:'L'")
		h.open("a")
		poll := h.wantForwarded("acquire")[0]
		poll.Parked()
		second := h.wantForwarded("a")

		// The late response must not count as progress of the second batch.
		h.open("b")
		answer(poll)
		h.wantResponses("release")
		h.wantForwarded()
		answer(second...)
		h.wantForwarded("b")
	})
}

func TestRelayForwardsKeepAlivesOutOfTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newRelayHarness(t, Config{})
		h.request("x keep_alive")
		held := h.wantForwarded("keep_alive")
		h.open("a")
		h.wantForwarded("a")
		h.request("x keep_alive")
		answer(h.wantForwarded("keep_alive")...)
		answer(held...)
		h.wantResponses("release", "release")
	})
}

func TestRelayQueueIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newRelayHarness(t, Config{Quota: access.Quota{InFlight: 2}})
		h.open("a", "b", "c", "d")
		h.wantResponses("REASON_LIMIT_EXCEEDED in_flight")
		first := h.wantForwarded("a")
		h.request("x keep_alive")
		h.wantForwarded("keep_alive")
		answer(first...)
		h.open("e")
		answer(h.wantForwarded("b", "c")...)
		h.wantForwarded("e")
	})
}

func TestRelayKeepsOrderWhenThisMemberBecomesTheLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newRelayHarness(t, Config{})
		h.open("a", "b")
		first := h.wantForwarded("a")
		h.journal.setFollowing(false)
		h.lead()
		h.open("c")
		h.wantResponses()

		first[0].Reply(pb.Errorf(pb.Reason_REASON_OUTCOME_UNKNOWN, "the leader changed").Response())
		h.wantResponses("REASON_OUTCOME_UNKNOWN", "open_session", "open_session")
		h.open("d")
		h.wantResponses("open_session")
		var logged []string
		for _, p := range h.journal.drain() {
			for _, cmd := range p.Commands {
				if req := cmd.GetRequest().GetOpenSession(); req != nil {
					logged = append(logged, req.Name)
				}
			}
		}
		if got := strings.Join(logged, " "); got != "b c d" {
			t.Errorf("logged the sessions %q, want b c d", got)
		}
	})
}

func TestRelayRejectsItsQueueWithoutALeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newRelayHarness(t, Config{})
		h.open("a", "b")
		h.journal.setFollowing(false)
		answer(h.wantForwarded("a")...)
		h.wantResponses("release", "REASON_NOT_LOGGED")
		h.request("x keep_alive")
		h.wantResponses("REASON_NOT_LOGGED")

		h.journal.setFollowing(true)
		h.open("c")
		h.wantForwarded("c")
	})
}

func TestStopFailsTheRelayQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newRelayHarness(t, Config{})
		h.open("a", "b", "c")
		first := h.wantForwarded("a")
		h.Stop()
		h.wantResponses("REASON_STOPPED", "REASON_STOPPED")
		answer(first...)
		h.wantResponses("release")
		h.wantForwarded()
	})
}

func TestSendForwardsButAcceptDoesNot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newRelayHarness(t, Config{})
		replies := make(chan *pb.Response, 1)
		call := &Call{Request: h.parse("a open_session"), Reply: func(resp *pb.Response) { replies <- resp }}
		if err := h.Send(t.Context(), call); err != nil {
			t.Fatal(err)
		}
		h.wantForwarded("a")

		if err := h.Replica().Accept(t.Context(), []*Call{call}); err != nil {
			t.Fatal(err)
		}
		h.wantForwarded()
		if got := describeResponse(<-replies); got != "REASON_NOT_LOGGED" {
			t.Errorf("got %s, want REASON_NOT_LOGGED", got)
		}

		h.Stop()
		<-h.Done()
		if err := h.Send(t.Context(), call); err == nil {
			t.Error("Send succeeded after Stop")
		}
		h.wantForwarded()
	})
}

func TestEndOfAnEarlierTermIsIgnored(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t, Config{}, true)
		earlier := h.term.Number
		h.lead()
		h.Replica().EndTerm(earlier)
		if got := describeResponse(h.call("a open_session")); got != "open_session" {
			t.Errorf("got %s after the end of an earlier term", got)
		}
		h.Replica().EndTerm(h.term.Number)
		if got := describeResponse(h.call("b open_session")); got != "REASON_NOT_LOGGED" {
			t.Errorf("got %s after the end of the current term", got)
		}
	})
}

// An overloaded leader refuses new sessions only for calls that have a user.
func TestRelayedCallsHaveNoUser(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newRelayHarness(t, Config{})
		h.request("new open_session")
		if user := h.journal.drainForwarded()[0][0].User; user != nil {
			t.Errorf("got user %+v", user)
		}
	})
}

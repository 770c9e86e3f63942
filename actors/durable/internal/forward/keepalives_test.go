package forward

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/leasekeeper/lkactor/sequencer"
	"github.com/leasekeeper/lkactor/sequencer/access"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// A batcherHarness is a keepAliveBatcher with a fake leader.
type batcherHarness struct {
	*keepAliveBatcher
	leases  []*pb.Lease // of every session
	latency time.Duration

	mu     sync.Mutex
	shared []string // "USER×SIZE" for each shared batch
}

func newBatcherHarness(leases int, remaining time.Duration) *batcherHarness {
	h := &batcherHarness{leases: slices.Repeat([]*pb.Lease{{Remaining: durationpb.New(remaining)}}, leases)}
	h.keepAliveBatcher = newKeepAliveBatcher(func(calls []*sequencer.Call) {
		h.mu.Lock()
		h.shared = append(h.shared, fmt.Sprint(calls[0].User.Name, "×", len(calls)))
		h.mu.Unlock()
		time.Sleep(h.latency)
		for _, call := range calls {
			if call.User.Name != calls[0].User.Name {
				panic("a batch has several users")
			}
			h.answer(call)
		}
	})
	return h
}

func (h *batcherHarness) answer(call *sequencer.Call) {
	call.Reply(&pb.Response{Result: &pb.Response_KeepAlive{KeepAlive: &pb.KeepAliveResponse{Leases: h.leases}}})
}

// send sends a keepalive and reports whether it is held.
func (h *batcherHarness) send(user, session string) bool {
	var answered atomic.Bool
	call := &sequencer.Call{
		User:    &access.User{Name: user},
		Request: &pb.Request{Op: &pb.Request_KeepAlive{KeepAlive: &pb.KeepAliveRequest{SessionId: session}}},
		Reply:   func(*pb.Response) { answered.Store(true) },
	}
	inFlight := map[string]int{"etl": 2048, "web": 8}
	h.add([]*sequencer.Call{call}, inFlight[user])
	synctest.Wait()
	return !answered.Load()
}

func TestN2_FollowerSharesBatchesPerUser(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newBatcherHarness(1, 15*time.Second)
		for range 2 {
			time.Sleep(5 * time.Second)
			h.shared = nil // only the second round can be held
			for i := range maxSharedKeepAlives + 2 {
				h.send("etl", fmt.Sprint(i))
			}
			for _, session := range []string{"x", "y", "z"} {
				h.send("web", session)
			}
		}
		time.Sleep(sequencer.KeepAliveHold)
		synctest.Wait()
		slices.Sort(h.shared)
		if want := []string{"etl×128", "etl×2", "web×1", "web×2"}; !slices.Equal(h.shared, want) {
			t.Errorf("got batches %v, want %v", h.shared, want)
		}
	})
}

func TestN2_FollowerHoldsOnlyKeepAlivesThatCanWait(t *testing.T) {
	for name, tt := range map[string]struct {
		leases           int
		remaining, pause time.Duration
		want             bool
	}{
		"on time":     {1, 15 * time.Second, 5 * time.Second, true},
		"late":        {1, 15 * time.Second, 9 * time.Second, false},
		"short TTL":   {1, 6 * time.Second, 0, false},
		"unknown TTL": {0, 0, 0, false},
		"many leases": {maxSharedLeases + 1, time.Hour, 0, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			h := newBatcherHarness(tt.leases, tt.remaining)
			if h.send("etl", "a") {
				t.Errorf("%s: the first keepalive was held", name)
			}
			time.Sleep(tt.pause)
			if got := h.send("etl", "a"); got != tt.want {
				t.Errorf("%s: held is %v, want %v", name, got, tt.want)
			}
			if tt.want {
				if h.send("etl", "a") {
					t.Errorf("%s: a retry was held", name)
				}
			}
			time.Sleep(time.Second)
		})
	}
}

func TestFollowerForgetsEndedSessions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newBatcherHarness(1, time.Hour)
		h.send("etl", "ended")
		time.Sleep(2 * maxHoldableTime)
		h.send("etl", "open")
		if len(h.holdable) != 1 {
			t.Errorf("the follower remembers %v", h.holdable)
		}
	})
}

func TestUrgentCallsShareABatchWhileTheLeaderIsBehind(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newBatcherHarness(1, 15*time.Second)
		h.latency = sequencer.KeepAliveHold / 4
		for i := range maxUnansweredBatches + 9 {
			h.send("etl", fmt.Sprint(i))
		}
		probe := &sequencer.Call{
			User:    &access.User{Name: "etl"},
			Request: &pb.Request{Op: &pb.Request_ListEvents{ListEvents: &pb.ListEventsRequest{}}},
			Reply:   func(*pb.Response) {},
		}
		h.add([]*sequencer.Call{probe}, 2048)
		h.send("web", "x")

		time.Sleep(h.latency)
		synctest.Wait()
		want := append(slices.Repeat([]string{"etl×1"}, maxUnansweredBatches), "web×1", "etl×10")
		if !slices.Equal(h.shared, want) {
			t.Errorf("got batches %v, want %v", h.shared, want)
		}
		time.Sleep(h.latency)
	})
}

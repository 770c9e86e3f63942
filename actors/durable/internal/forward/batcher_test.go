package forward

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/uuid"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/leasekeeper/lkactor/sequencer"
	"github.com/leasekeeper/lkactor/sequencer/access"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// A batcherHarness is a batcher with a fake leader.
type batcherHarness struct {
	*batcher
	leases  []*pb.Lease // of every session
	latency time.Duration

	mu     sync.Mutex
	shared []string // "USER×SIZE" for each shared batch
}

func newBatcherHarness(leases int, remaining time.Duration) *batcherHarness {
	h := &batcherHarness{leases: slices.Repeat([]*pb.Lease{{Remaining: durationpb.New(remaining)}}, leases)}
	h.batcher = newBatcher(func(calls []*sequencer.Call, settled func()) {
		defer settled()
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
	return h.sendRequest(user, &pb.KeepAliveRequest{SessionId: session})
}

func (h *batcherHarness) sendRequest(user string, req *pb.KeepAliveRequest) bool {
	var answered atomic.Bool
	call := &sequencer.Call{
		User:    &access.User{Name: user},
		Request: &pb.Request{Op: &pb.Request_KeepAlive{KeepAlive: req}},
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
			for i := range maxSharedCalls + 2 {
				h.send("etl", fmt.Sprint(i))
				if i < 3 { // while the other user's batch is open
					h.send("web", fmt.Sprint("web", i))
				}
			}
		}
		synctest.Sleep(sequencer.KeepAliveHold)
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
		"on time":         {1, 15 * time.Second, 15*time.Second - sequencer.MinRemainingForHold - 1, true},
		"late":            {1, 15 * time.Second, 15*time.Second - sequencer.MinRemainingForHold, false},
		"short TTL":       {1, 6 * time.Second, 0, false},
		"unknown TTL":     {0, 0, 0, false},
		"long silence":    {1, time.Hour, maxHoldableTime, false},
		"several leases":  {maxSharedLeases, time.Hour, 0, true},
		"too many leases": {maxSharedLeases + 1, time.Hour, 0, false},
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

func TestN2_FollowerHoldsNoUrgentKeepAlive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newBatcherHarness(1, time.Hour)
		h.send("etl", "a")
		if h.sendRequest("etl", &pb.KeepAliveRequest{SessionId: "a", Urgent: true}) {
			t.Error("it was held")
		}
	})
}

func TestFollowerForgetsEndedSessions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newBatcherHarness(1, time.Hour)
		h.send("etl", "ended")
		time.Sleep(maxHoldableTime)
		h.send("etl", "open")
		time.Sleep(time.Second)
		h.send("etl", "new")
		if got := slices.Sorted(maps.Keys(h.holdable)); !slices.Equal(got, []string{"new", "open"}) {
			t.Errorf("the follower remembers %v", got)
		}
	})
}

func TestFollowerRemembersALimitedNumberOfSessions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newBatcherHarness(1, time.Hour)
		for i := range maxHoldableSessions - 1 {
			h.holdable[fmt.Sprint(i)] = time.Now().Add(time.Second)
		}
		h.send("etl", "last")
		h.send("etl", "too many")
		if len(h.holdable) != maxHoldableSessions {
			t.Errorf("the follower remembers %d sessions", len(h.holdable))
		}
	})
}

// wantShared checks the batches that were sent since the last call.
func (h *batcherHarness) wantShared(t *testing.T, want ...string) {
	t.Helper()
	synctest.Wait()
	h.mu.Lock()
	defer h.mu.Unlock()
	if !slices.Equal(h.shared, want) {
		t.Errorf("got batches %v, want %v", h.shared, want)
	}
	h.shared = nil
}

// introduce sends a first keepalive for each session, so that its next one can be held.
func (h *batcherHarness) introduce(sessions ...string) {
	for _, session := range sessions {
		h.send("etl", session)
		time.Sleep(h.latency)
	}
	synctest.Wait()
	h.shared = nil
}

func TestN2_HoldBeginsWithTheFirstKeepAliveOfABatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const half = sequencer.KeepAliveHold / 2
		h := newBatcherHarness(1, time.Hour)
		h.introduce("a", "b", "c")
		h.send("etl", "a")
		time.Sleep(half / 2)
		h.send("etl", "urgent")
		h.wantShared(t, "etl×2")

		h.send("etl", "b")
		time.Sleep(half)
		h.send("etl", "c")
		time.Sleep(half - 1)
		h.wantShared(t)
		time.Sleep(time.Nanosecond)
		h.wantShared(t, "etl×2")
	})
}

func TestN2_SessionLastsAsLongAsItsLongestLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newBatcherHarness(2, time.Second)
		h.leases = slices.Insert(h.leases, 1, &pb.Lease{Remaining: durationpb.New(time.Hour)})
		h.introduce("a")
		if !h.send("etl", "a") {
			t.Error("the keepalive was not held")
		}
		time.Sleep(time.Second)
	})
}

// The leader may have stamped the keepalive long before its response arrived.
func TestN4_SlowResponseLeavesLessTimeToHold(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newBatcherHarness(1, sequencer.MinRemainingForHold+time.Second)
		h.latency = time.Second
		h.introduce("a")
		h.send("etl", "a")
		h.wantShared(t, "etl×1")
		time.Sleep(h.latency)
	})
}

func TestStalledLeaderDelaysUrgentCallsByOneHoldAtMost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newBatcherHarness(1, time.Hour)
		h.latency = time.Minute
		for i := range maxUnansweredBatches + 2 {
			h.send("etl", fmt.Sprint(i))
		}
		h.wantShared(t, slices.Repeat([]string{"etl×1"}, maxUnansweredBatches)...)
		time.Sleep(sequencer.KeepAliveHold)
		h.wantShared(t, "etl×2")

		synctest.Sleep(h.latency)
		h.send("etl", "after the stall")
		h.wantShared(t, "etl×1")
		time.Sleep(h.latency)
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

		synctest.Sleep(h.latency)
		want := append(slices.Repeat([]string{"etl×1"}, maxUnansweredBatches), "web×1", "etl×10")
		if !slices.Equal(h.shared, want) {
			t.Errorf("got batches %v, want %v", h.shared, want)
		}
		time.Sleep(h.latency)
	})
}

func pollRequest(lock string) *pb.Request {
	acquire := &pb.AcquireRequest{SessionId: uuid.NewString(), Seq: 1, Lock: lock}
	return &pb.Request{Op: &pb.Request_Acquire{Acquire: acquire}}
}

// fallBehind forwards as many acquires as leave on their own, and returns the leader's calls.
func (h *harness) fallBehind() (calls []*sequencer.Call) {
	for range maxUnansweredBatches {
		h.submit(pollRequest("L"))
		calls = append(calls, h.receive(1)...)
	}
	return calls
}

func TestAcquiresShareABatchUntilOneIsParked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		first := h.fallBehind()
		for range 100 {
			h.submit(pollRequest("L"))
		}
		h.receive(0)
		first[0].Parked()
		shared := h.receive(100)

		// An answer to a parked call frees no second slot.
		answer("granted", first[0])
		h.submit(pollRequest("L"))
		h.receive(0)
		answer("granted", shared[0])
		for _, call := range shared[1:] {
			call.Parked()
		}
		h.receive(1)
	})
}

func TestAnswerToAParkedCallDoesNotSettleTheRestOfItsBatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		first := h.fallBehind()
		h.submit(pollRequest("L"))
		h.submit(pollRequest("L"))
		first[0].Parked()
		shared := h.receive(2)
		h.submit(pollRequest("L"))

		// The leader would hold a small response back until the other call is parked or answered.
		shared[0].Parked()
		answer(strings.Repeat("x", 2*smallResponseBytes), shared[0])
		h.receive(0)
		shared[1].Parked()
		h.receive(1)
	})
}

func TestReservedCallsDoNotWaitForAcquires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		h.fallBehind()
		h.submit(pollRequest("L"))
		h.submit(keepAliveRequest(uuid.NewString()))
		h.receive(1)
		renew := &pb.RenewRequest{SessionId: uuid.NewString(), Lock: "L", Token: 1, Ttl: durationpb.New(time.Second)}
		h.submit(&pb.Request{Op: &pb.Request_Renew{Renew: renew}})
		h.receive(1)
	})
}

func TestSharedBatchIsNeverLarge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		h.fallBehind()
		for range 8 {
			h.submit(pollRequest(strings.Repeat("L", largeRequestBytes/8)))
		}
		h.receive(7)
	})
}

// The leader never refuses a session to an embedded client, so it must be able to tell them apart.
func TestEmbeddedClientSharesNoBatchWithAUser(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		h.fallBehind()
		h.submit(pollRequest("L"))
		h.forwardCalls(newCalls(&access.User{Name: localUser.Name}, pollRequest("L")))
		h.receive(1)
	})
}

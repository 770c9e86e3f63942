package relay

import (
	"slices"
	"testing"

	"github.com/leasekeeper/lkactor/sequencer/internal/admission"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// A harness is a relay on a follower. It resumes the relay as soon as a batch is done.
type harness struct {
	*Relay
	t         *testing.T
	leading   bool // Forward takes no calls
	forwarded [][]*admission.Call
	accepted  []*admission.Call
	responses []pb.Reason
}

func newHarness(t *testing.T, maxQueue int) *harness {
	h := &harness{t: t}
	h.Relay = New(Config{
		MaxQueue: maxQueue,
		Forward: func(calls []*admission.Call) bool {
			if !h.leading {
				h.forwarded = append(h.forwarded, calls)
			}
			return !h.leading
		},
		Accept:      func(call *admission.Call) { h.accepted = append(h.accepted, call) },
		OnBatchDone: func() { h.Resume() },
	})
	return h
}

// add adds n calls, and returns them.
func (h *harness) add(n int) (calls []*admission.Call) {
	reply := func(resp *pb.Response) { h.responses = append(h.responses, resp.GetError().GetReason()) }
	for range n {
		call := &admission.Call{Request: new(pb.Request), Reply: reply}
		calls = append(calls, call)
		h.Add(call)
	}
	return calls
}

// wantBatch checks that one batch, or none, was forwarded since the last call, and returns it.
func (h *harness) wantBatch(want ...*admission.Call) []*admission.Call {
	h.t.Helper()
	got := slices.Concat(h.forwarded...)
	sameRequest := func(a, b *admission.Call) bool { return a.Request == b.Request }
	if len(h.forwarded) > 1 || !slices.EqualFunc(got, want, sameRequest) {
		h.t.Fatalf("forwarded %v, want %v", h.forwarded, want)
	}
	h.forwarded = nil
	return got
}

func answer(calls ...*admission.Call) {
	for _, call := range calls {
		call.Reply(new(pb.Response))
	}
}

func TestLongQueueIsSplitInOrder(t *testing.T) {
	h := newHarness(t, 2*maxBatch)
	calls := h.add(maxBatch + 3)
	answer(h.wantBatch(calls[0])...)
	answer(h.wantBatch(calls[1 : 1+maxBatch]...)...)
	answer(h.wantBatch(calls[1+maxBatch:]...)...)
	if h.Busy() || len(h.responses) != len(calls) {
		t.Errorf("got %d responses, and Busy is %t", len(h.responses), h.Busy())
	}
}

func TestBatchIsDoneOnceEachCallIsAnsweredOrParked(t *testing.T) {
	h := newHarness(t, 10)
	calls := h.add(3)
	answer(h.wantBatch(calls[0])...)
	batch := h.wantBatch(calls[1:]...)
	next := h.add(1)

	batch[0].Parked()
	answer(batch[0])
	h.wantBatch()
	batch[1].Parked()
	h.wantBatch(next...)
}

func TestKeepAliveSkipsAFullQueue(t *testing.T) {
	h := newHarness(t, 1)
	h.wantBatch(h.add(2)[0])
	keepAlive := &admission.Call{Request: &pb.Request{Op: &pb.Request_KeepAlive{KeepAlive: new(pb.KeepAliveRequest)}}}
	h.Add(keepAlive)
	h.wantBatch(keepAlive)
}

func TestNewLeaderAcceptsItsQueueAfterTheLastBatch(t *testing.T) {
	h := newHarness(t, 10)
	batch := h.wantBatch(h.add(1)...)
	h.leading = true
	queued := h.add(2)
	if len(h.accepted) > 0 {
		t.Fatal("a call overtook the batch")
	}
	answer(batch...)
	if !slices.Equal(h.accepted, queued) || h.Busy() {
		t.Errorf("accepted %v, want %v", h.accepted, queued)
	}
}

func TestQueueIsBoundedAndCanFail(t *testing.T) {
	h := newHarness(t, 1)
	batch := h.wantBatch(h.add(3)[0])
	h.Fail(pb.Errorf(pb.Reason_REASON_STOPPED, "stopped"))
	if want := []pb.Reason{pb.Reason_REASON_LIMIT_EXCEEDED, pb.Reason_REASON_STOPPED}; !slices.Equal(h.responses, want) {
		t.Errorf("got the responses %v, want %v", h.responses, want)
	}
	answer(batch...)
	h.wantBatch()
}

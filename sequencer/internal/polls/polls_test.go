package polls

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/access"
	"github.com/leasekeeper/lkactor/sequencer/feed"
	"github.com/leasekeeper/lkactor/sequencer/internal/admission"
	"github.com/leasekeeper/lkactor/sequencer/machine"
	"github.com/leasekeeper/lkactor/sequencer/machine/machinetest"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// A harness is a table that observes a machine, in which the session "holder" holds the lock L.
type harness struct {
	*Table
	t         *testing.T
	fleet     *machinetest.Fleet
	feed      *feed.Feed
	queue     *admission.Queue
	timeouts  chan *Poll
	responses []string
}

// run runs a test in a synctest bubble. The user may park one watch.
func run(t *testing.T, test func(*harness)) {
	synctest.Test(t, func(t *testing.T) {
		h := &harness{t: t, fleet: machinetest.NewFleet(t), feed: feed.New(0), timeouts: make(chan *Poll, 1)}
		h.queue = admission.NewQueue(admission.Config{Quota: access.Quota{Watches: 1}})
		h.Table = NewTable(Config{
			Admission: h.queue,
			Respond:   func(_ *admission.Call, resp *pb.Response) { h.record(resp) },
			OnPark:    func(*admission.Call) { h.responses = append(h.responses, "parked") },
			OnTimeout: func(p *Poll) { h.timeouts <- p },
		})
		h.SetMachine(h.fleet.Machine)
		h.fleet.Observe(machine.Observer{Event: func(e *lease.Event) {
			h.feed.Add(e, nil)
			h.Observe(e)
		}})
		h.fleet.Acquire("holder", "L")
		test(h)
	})
}

func (h *harness) record(resp *pb.Response) {
	var text string
	switch {
	case resp.GetError() != nil:
		text = resp.GetError().Reason.String()
	case resp.GetAcquire() != nil:
		text = resp.GetAcquire().Status.String()
	default:
		text = fmt.Sprint("events: ", len(resp.GetListEvents().Events) > 0)
	}
	h.responses = append(h.responses, text)
}

// want checks the responses since the last call.
func (h *harness) want(responses ...string) {
	h.t.Helper()
	if !slices.Equal(h.responses, responses) {
		h.t.Fatalf("got the responses %q, want %q", h.responses, responses)
	}
	h.responses = nil
}

// acquire queues a request for L, and adds its call.
func (h *harness) acquire(timeout time.Duration) *admission.Call {
	req := &pb.AcquireRequest{SessionId: "waiter", Lock: "L", PollTimeout: durationpb.New(timeout)}
	queued := h.fleet.Request(req)
	call := &admission.Call{Request: &pb.Request{Op: &pb.Request_Acquire{Acquire: req}}}
	h.AddAcquire(call, &pb.Response{Result: &pb.Response_Acquire{Acquire: queued}})
	return call
}

// watch adds a call that waits for the next event.
func (h *harness) watch(abandoned <-chan struct{}) *admission.Call {
	req := &pb.ListEventsRequest{PollTimeout: durationpb.New(time.Hour)}
	call := &admission.Call{
		User:      access.Local(),
		Request:   &pb.Request{Op: &pb.Request_ListEvents{ListEvents: req}},
		Reply:     h.record,
		Abandoned: abandoned,
	}
	if !h.queue.MayBypass(call) {
		h.t.Fatal("the watch was not admitted")
	}
	cursor := h.feed.NewCursor(req, call.User)
	empty, _ := cursor.Next()
	h.AddWatch(call, cursor, empty)
	return call
}

// awaitTimeout answers the next poll that times out, which must happen after d.
func (h *harness) awaitTimeout(d time.Duration) *Poll {
	h.t.Helper()
	start := time.Now()
	p := <-h.timeouts
	if got := time.Since(start); got != d {
		h.t.Errorf("the poll timed out after %v, want %v", got, d)
	}
	h.Answer(p)
	return p
}

func TestAcquireIsAnsweredAfterItsGrant(t *testing.T) {
	run(t, func(h *harness) {
		h.acquire(time.Second)
		h.WakeAcquires()
		h.fleet.Close("holder")
		h.want("parked")
		h.WakeAcquires()
		h.want("ACQUIRE_STATUS_GRANTED")
	})
}

func TestAcquireWithoutATimeoutIsNotParked(t *testing.T) {
	run(t, func(h *harness) {
		h.acquire(0)
		h.want("ACQUIRE_STATUS_QUEUED")
	})
}

func TestPollTimesOutAndIsAnsweredOnce(t *testing.T) {
	run(t, func(h *harness) {
		h.acquire(time.Hour)
		session, _ := h.fleet.Session("waiter")
		p := h.awaitTimeout(time.Duration(session.TTL) / 3)
		h.Answer(p)
		h.want("parked", "ACQUIRE_STATUS_QUEUED")

		h.watch(nil)
		h.awaitTimeout(maxEventPoll)
		h.want("parked", "events: false")
	})
}

func TestSessionHasOneParkedAcquire(t *testing.T) {
	run(t, func(h *harness) {
		first := h.acquire(time.Second)
		h.AddAcquire(&admission.Call{Request: first.Request}, new(pb.Response))
		h.want("parked", "ACQUIRE_STATUS_QUEUED", "parked")
	})
}

func TestWatchWaitsForAnEventAndForItsUsersTurn(t *testing.T) {
	run(t, func(h *harness) {
		call := h.watch(nil)
		h.WakeWatches()
		h.want("parked")

		h.fleet.Close("holder")
		h.queue.ChargeRead(call, new(pb.Response), 1<<30)
		h.WakeWatches()
		h.want()
		wasBehind := h.Behind()

		h.queue.NextRound()
		h.WakeWatches()
		h.want("events: true")
		if !wasBehind || h.Behind() {
			h.t.Errorf("Behind was %t and then %t", wasBehind, h.Behind())
		}
	})
}

func TestAbandonedWatchMakesSpace(t *testing.T) {
	run(t, func(h *harness) {
		abandoned := make(chan struct{})
		h.watch(abandoned)
		h.watch(nil)
		h.want("parked", "REASON_LIMIT_EXCEEDED")
		close(abandoned)
		h.watch(nil)
		h.want("events: false", "parked")
	})
}

func TestFailEndsEveryPoll(t *testing.T) {
	run(t, func(h *harness) {
		h.acquire(time.Second)
		h.watch(nil)
		h.Fail(pb.Errorf(pb.Reason_REASON_STOPPED, "stopped"))
		h.want("parked", "parked", "REASON_STOPPED", "REASON_STOPPED")
		time.Sleep(time.Hour)
		if len(h.timeouts) > 0 {
			h.t.Error("a poll timed out after it was answered")
		}
		h.watch(nil)
		h.want("parked")
	})
}

package server

import (
	"sync"

	"github.com/leasekeeper/lkactor/actors/server/internal/memory"
	"github.com/leasekeeper/lkactor/sequencer/pb"
	"github.com/leasekeeper/lkactor/sequencer/request"
)

// A collector carries the responses for a batch of requests from the sequencer to the HTTP handler.
// It buffers them, because the sequencer must not block. It holds at most one response per request.
//
// A request is in flight until it is answered or parked. The collector wakes the handler only when
// no request is in flight, so the immediate responses are sent together, and no long poll delays
// them.
type collector struct {
	x     *exchange     // the HTTP request that carries the batch
	ready chan struct{} // holds a value when the handler should call take
	taken bool          // take has been called; used by the handler only

	mu       sync.Mutex
	slots    []slot                   // by index in the batch
	items    []*pb.BatchResponse_Item // answered, but not taken yet
	buffer   memory.Buffer            // accounts for the memory of items
	inFlight int                      // requests that are neither parked nor answered
	pending  int                      // requests that are not answered, including parked ones
}

type slot struct{ parked, answered bool }

func newCollector(x *exchange, n int) *collector {
	c := &collector{
		x:        x,
		ready:    make(chan struct{}, 1),
		slots:    make([]slot, n),
		items:    make([]*pb.BatchResponse_Item, 0, n),
		buffer:   x.usage.memory.NewBuffer(x.quota),
		inFlight: n,
		pending:  n,
	}
	c.notify() // an empty batch is complete
	return c
}

// park records that request i is parked, unless it has been answered.
func (c *collector) park(i int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if s := &c.slots[i]; !s.parked && !s.answered {
		s.parked = true
		c.inFlight--
		c.notify()
	}
}

// reply records the response to request i, unless it has been answered. If resp is an error, req
// may be nil.
func (c *collector) reply(i int, req *pb.Request, resp *pb.Response) {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := &c.slots[i]
	if s.answered {
		return
	}
	s.answered = true
	resp = c.admit(req, resp)
	c.items = append(c.items, &pb.BatchResponse_Item{Index: uint32(i), Response: resp})
	c.pending--
	if !s.parked {
		c.inFlight--
	}
	c.notify()
}

// admit returns resp if there is space for it, and otherwise an error. The caller must hold mu.
func (c *collector) admit(req *pb.Request, resp *pb.Response) *pb.Response {
	if resp.GetError().GetReason() == pb.Reason_REASON_LIMIT_EXCEEDED {
		c.x.rejected.Add(1)
	}
	err := c.buffer.AddResponse(req, resp)
	if err == nil {
		return resp
	}
	err = c.x.reject(err)
	if request.Is(req, request.DescribesState) { // it was logged, so it may have had an effect
		err = pb.Errorf(pb.Reason_REASON_OUTCOME_UNKNOWN, "the response was dropped: %v", err)
	}
	return err.Response()
}

// fail answers all pending requests with err. It does nothing if err is nil.
func (c *collector) fail(err *pb.Error) {
	if err == nil {
		return
	}
	resp := err.Response()
	for i := range c.slots {
		c.reply(i, nil, resp)
	}
}

// notify wakes the handler if no request is in flight. The caller must hold mu.
func (c *collector) notify() {
	if c.inFlight == 0 && len(c.ready) == 0 {
		c.ready <- struct{}{}
	}
}

// take returns the responses recorded since the last call, and reports whether they are the last.
// It moves their memory from the collector's buffer to the exchange's.
func (c *collector) take() (items []*pb.BatchResponse_Item, last bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.ready) > 0 {
		<-c.ready
	}
	c.taken = true
	c.buffer.MoveTo(&c.x.buffer)
	items = c.items
	c.items = nil
	return items, c.pending == 0
}

package server

import (
	"context"
	"sync"
	"time"

	"github.com/leasekeeper/lkactor/sequencer"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

const (
	// leaderWait is how long a single call waits for an election to finish. Batch does not wait.
	leaderWait = 3 * time.Second
	// retryInterval is the pause between attempts during that time.
	retryInterval = 20 * time.Millisecond
)

func errStopping() *pb.Error {
	return pb.Errorf(pb.Reason_REASON_STOPPED, "server is shutting down")
}

// submit authorizes each request and sends the permitted ones to the leader's sequencer. It is the
// only path from the network to the engine. The caller collects the responses with await.
func (s *Server) submit(ctx context.Context, id identity, requests []*pb.Request) *collector {
	c := newCollector(len(requests))
	storage := make([]sequencer.Call, len(requests))
	calls := make([]*sequencer.Call, 0, len(requests))
	for i, req := range requests {
		role := requiredRole(req)
		if err := id.require(role); err != nil {
			c.reply(i, err.Response())
			continue
		}
		if role == RoleAdmin {
			s.audit(id, req)
		}
		storage[i] = sequencer.Call{
			User:    id.Name,
			Request: req,
			Reply:   func(resp *pb.Response) { c.reply(i, resp) },
			Parked:  func() { c.park(i) },
		}
		calls = append(calls, &storage[i])
	}
	if len(calls) == 0 {
		return c
	}
	if leader := s.remoteLeader(id); leader != nil {
		go func() { c.fail(leader.forward(ctx, id.Name, calls)) }()
	} else if err := s.engine.Send(ctx, calls...); err != nil {
		e := asError(err)
		if e.Reason == pb.Reason_REASON_STOPPED { // nothing was sent, so even a Write may be retried
			e = pb.Errorf(pb.Reason_REASON_NOT_LOGGED, "%v", e)
		}
		c.fail(e)
	}
	return c
}

// await returns the next responses, and reports whether they are the last. The first call returns
// once every request is answered or parked, and later calls once there is a new response. If the
// call, the engine or the server ends first, the remaining responses are errors.
func (s *Server) await(ctx context.Context, c *collector) (items []*pb.BatchResponse_Item, last bool) {
	var stopping <-chan struct{}
	if c.taken { // only parked requests are left, and Shutdown does not wait for those
		stopping = s.stopping.Done()
	}
	select {
	case <-c.ready:
	case <-stopping:
		c.fail(errStopping())
	case <-s.engine.Done():
		c.fail(errStopping())
	case <-ctx.Done():
		c.fail(asError(ctx.Err()))
	}
	return c.take()
}

// attempt submits one request and waits for its response.
func (s *Server) attempt(ctx context.Context, id identity, req *pb.Request) (*pb.Response, error) {
	c := s.submit(ctx, id, []*pb.Request{req})
	var items []*pb.BatchResponse_Item
	for len(items) == 0 {
		items, _ = s.await(ctx, c)
	}
	if err := items[0].Response.GetError(); err != nil {
		return nil, err
	}
	return items[0].Response, nil
}

// roundTrip is like attempt, but waits for a leader.
func (s *Server) roundTrip(ctx context.Context, id identity, req *pb.Request) (resp *pb.Response, err error) {
	err = s.retryNotLogged(ctx, func() error {
		resp, err = s.attempt(ctx, id, req)
		return err
	})
	return resp, err
}

// retryNotLogged repeats try for up to leaderWait while it fails with REASON_NOT_LOGGED, which
// guarantees that it had no effect. It returns the last error.
func (s *Server) retryNotLogged(ctx context.Context, try func() error) error {
	deadline := time.Now().Add(leaderWait)
	for {
		err := try()
		if err == nil || asError(err).Reason != pb.Reason_REASON_NOT_LOGGED || time.Now().After(deadline) || !s.pause(ctx) {
			return err
		}
	}
}

// pause waits for retryInterval. It returns false if the call, the server or the engine ends first.
func (s *Server) pause(ctx context.Context) bool {
	select {
	case <-time.After(retryInterval):
		return true
	case <-ctx.Done():
	case <-s.stopping.Done():
	case <-s.engine.Done():
	}
	return false
}

// A collector passes the responses to a batch from the sequencer, which must not block, to the
// handler. It holds at most one response per request.
type collector struct {
	ready chan struct{} // holds a value when the handler should call take
	taken bool          // take has been called; used by the handler only

	mu         sync.Mutex
	slots      []slot
	items      []*pb.BatchResponse_Item // answered, but not taken yet
	inFlight   int                      // requests that are neither parked nor answered
	unanswered int
}

type slot struct {
	item   pb.BatchResponse_Item
	parked bool
}

func newCollector(n int) *collector {
	c := &collector{
		ready:      make(chan struct{}, 1),
		slots:      make([]slot, n),
		items:      make([]*pb.BatchResponse_Item, 0, n),
		inFlight:   n,
		unanswered: n,
	}
	c.notify() // an empty batch is complete
	return c
}

// park records that request i is parked, unless it has been answered.
func (c *collector) park(i int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if s := &c.slots[i]; !s.parked && s.item.Response == nil {
		s.parked = true
		c.inFlight--
		c.notify()
	}
}

// reply records the response to request i, unless it has been answered.
func (c *collector) reply(i int, resp *pb.Response) {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := &c.slots[i]
	if s.item.Response != nil {
		return
	}
	s.item.Index, s.item.Response = uint32(i), resp
	c.items = append(c.items, &s.item)
	c.unanswered--
	if !s.parked {
		c.inFlight--
	}
	c.notify()
}

// fail answers all unanswered requests with err. It does nothing if err is nil.
func (c *collector) fail(err *pb.Error) {
	if err == nil {
		return
	}
	resp := err.Response()
	for i := range c.slots {
		c.reply(i, resp)
	}
}

// notify wakes the handler if no request is in flight. The caller must hold mu.
func (c *collector) notify() {
	if c.inFlight == 0 && len(c.ready) == 0 {
		c.ready <- struct{}{}
	}
}

// take returns the responses recorded since the last call, and reports whether they are the last.
func (c *collector) take() (items []*pb.BatchResponse_Item, last bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.ready) > 0 {
		<-c.ready
	}
	c.taken = true
	items, c.items = c.items, c.items[len(c.items):]
	return items, c.unanswered == 0
}

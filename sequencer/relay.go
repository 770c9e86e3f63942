package sequencer

import (
	"sync"
	"sync/atomic"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/leasekeeper/lkactor/sequencer/access"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// maxRelayBatch limits the requests that a relay forwards at once.
const maxRelayBatch = 256

// A relay keeps the requests to a follower's PID in order, as actors expect of their messages.
// Forwarded batches can overtake each other, so it has only one in flight.
type relay struct {
	queue []*Call // at most Quota.InFlight
	busy  bool    // the leader has yet to answer or park a request of the last batch
}

// fail answers the queued requests.
func (r *relay) fail(err *pb.Error) {
	for _, call := range r.queue {
		call.Reply(err.Response())
	}
	r.queue = nil
}

// acceptMessage accepts a request that was sent to the PID.
func (a *sequencerActor) acceptMessage(req *pb.Request, sender *actor.PID) {
	call := &Call{Request: req, Reply: func(resp *pb.Response) {
		if sender != nil {
			a.root.Send(sender, resp)
		}
	}}
	if a.term != nil && !a.relay.busy {
		a.accept(call)
		return
	}
	// A keepalive may be held back (N2), and must not delay the requests behind it.
	if req.GetKeepAlive() != nil && a.forward([]*Call{call}) {
		return
	}
	if limit := a.config.Quota.InFlight; len(a.relay.queue) >= limit {
		call.Reply(access.OverloadError("in_flight", limit).Response())
		return
	}
	a.relay.queue = append(a.relay.queue, call)
	a.relayMessages()
}

// relayMessages forwards the next batch of the relay's queue. If no other member is the leader, it
// accepts the requests here.
func (a *sequencerActor) relayMessages() {
	r := &a.relay
	for len(r.queue) > 0 && !r.busy {
		n := min(len(r.queue), maxRelayBatch)
		batch := r.queue[:n]
		r.queue = r.queue[n:]
		r.busy = a.forward(withProgress(batch, func() { a.post(relayed{}) }))
		if !r.busy {
			for _, call := range batch {
				a.accept(call)
			}
		}
	}
}

// withProgress returns copies of calls that also call done, once all of them have been answered or
// parked.
func withProgress(calls []*Call, done func()) []*Call {
	var remaining atomic.Int64
	remaining.Store(int64(len(calls)))
	copies := make([]*Call, len(calls))
	for i, call := range calls {
		count := sync.OnceFunc(func() {
			if remaining.Add(-1) == 0 {
				done()
			}
		})
		reply := func(resp *pb.Response) {
			call.Reply(resp)
			count()
		}
		copies[i] = &Call{User: call.User, Request: call.Request, Reply: reply, Parked: count}
	}
	return copies
}

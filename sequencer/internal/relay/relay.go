// Package relay forwards the requests that actors send to a follower's PID. It keeps them in order,
// as actors expect of their messages.
package relay

import (
	"sync"
	"sync/atomic"

	"github.com/leasekeeper/lkactor/sequencer/access"
	"github.com/leasekeeper/lkactor/sequencer/internal/admission"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// maxBatch limits the calls that a relay forwards at once.
const maxBatch = 256

// Config configures a [Relay].
type Config struct {
	// MaxQueue limits the calls that wait to be forwarded.
	MaxQueue int
	// Forward sends calls to the leader if that is another member, and reports whether it did.
	Forward func([]*admission.Call) bool
	// Accept takes a call that Forward did not.
	Accept func(*admission.Call)
	// OnBatchDone is called on any goroutine once the leader has answered each call of a batch, or
	// parked it. The relay's owner must then call [Relay.Resume].
	OnBatchDone func()
}

// A Relay forwards calls in batches. Batches can overtake each other, so it has only one in flight.
// It is not safe for concurrent use.
type Relay struct {
	config Config
	queue  []*admission.Call
	busy   bool
}

// New returns an idle relay.
func New(config Config) *Relay { return &Relay{config: config} }

// Busy reports whether a batch is in flight. A call that bypassed the relay could then overtake it.
func (r *Relay) Busy() bool { return r.busy }

// Add forwards a call after the earlier ones, or rejects it if the queue is full.
func (r *Relay) Add(call *admission.Call) {
	// A keepalive may be held back to share a log entry (N2), and must not delay the requests
	// behind it.
	if call.Request.GetKeepAlive() != nil && r.config.Forward([]*admission.Call{call}) {
		return
	}
	if limit := r.config.MaxQueue; len(r.queue) >= limit {
		call.Reply(access.OverloadError("in_flight", limit).Response())
		return
	}
	r.queue = append(r.queue, call)
	r.forward()
}

// Resume forwards the next batch after [Config.OnBatchDone].
func (r *Relay) Resume() {
	r.busy = false
	r.forward()
}

// Fail answers the queued calls with err. The leader still answers the batch in flight.
func (r *Relay) Fail(err *pb.Error) {
	for _, call := range r.queue {
		call.Reply(err.Response())
	}
	r.queue = nil
}

// forward forwards the next batch. If no other member is the leader, it has the queued calls
// accepted here.
func (r *Relay) forward() {
	for len(r.queue) > 0 && !r.busy {
		n := min(len(r.queue), maxBatch)
		batch := r.queue[:n]
		r.queue = r.queue[n:]
		r.busy = r.config.Forward(withProgress(batch, r.config.OnBatchDone))
		if !r.busy {
			for _, call := range batch {
				r.config.Accept(call)
			}
		}
	}
}

// withProgress returns copies of calls that also call done, once all of them have been answered or
// parked.
func withProgress(calls []*admission.Call, done func()) []*admission.Call {
	var remaining atomic.Int64
	remaining.Store(int64(len(calls)))
	copies := make([]*admission.Call, len(calls))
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
		copies[i] = &admission.Call{User: call.User, Request: call.Request, Reply: reply, Parked: count}
	}
	return copies
}

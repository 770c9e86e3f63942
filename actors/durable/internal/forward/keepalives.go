package forward

import (
	"maps"
	"sync"
	"time"

	"github.com/leasekeeper/lkactor/sequencer"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

const (
	// A shared batch has at most maxSharedKeepAlives keepalives, of sessions with at most
	// maxSharedLeases leases each. That keeps it below largeRequestBytes, and its response small.
	maxSharedKeepAlives = 128
	maxSharedLeases     = 8

	// A follower remembers at most maxHoldableSessions sessions, each for at most maxHoldableTime.
	// Clients send a keepalive at least every 5 s.
	maxHoldableSessions = 1 << 17
	maxHoldableTime     = 30 * time.Second
)

// A keepAliveBatcher lets a follower forward the keepalives of one user's sessions in shared
// batches, instead of with one call to the leader each (N2). It is safe for concurrent use.
//
// A keepalive may wait only if its session has plenty of time left. A follower's engine has no
// clock, so the batcher learns that from the response to the session's previous keepalive.
type keepAliveBatcher struct {
	// forward sends calls to the current leader, and responds to all of them.
	forward func([]*sequencer.Call)

	mu       sync.Mutex
	holdable map[string]time.Time    // by session ID: until when its next keepalive may be held
	swept    time.Time               // when expired entries were last removed from holdable
	batches  map[string]*sharedBatch // by user name
}

type sharedBatch struct {
	user  string
	calls []*sequencer.Call
}

func newKeepAliveBatcher(forward func([]*sequencer.Call)) *keepAliveBatcher {
	return &keepAliveBatcher{
		forward:  forward,
		holdable: make(map[string]time.Time),
		batches:  make(map[string]*sharedBatch),
	}
}

// hold adds calls to a shared batch if they are a single keepalive that can wait, and reports
// whether it did. Otherwise the caller must forward them. A batch reaches the leader all at once,
// so it stays well below inFlight, the user's limit.
func (b *keepAliveBatcher) hold(calls []*sequencer.Call, inFlight int) bool {
	call := calls[0]
	req := call.Request.GetKeepAlive()
	if len(calls) > 1 || req == nil {
		return false
	}
	received := time.Now()
	reply := call.Reply
	call.Reply = func(resp *pb.Response) {
		b.learn(req.SessionId, received, resp)
		reply(resp)
	}

	b.mu.Lock()
	defer b.mu.Unlock()
	until, known := b.holdable[req.SessionId]
	canWait := known && received.Before(until)
	// If this keepalive fails, its retry must not wait again.
	delete(b.holdable, req.SessionId)
	if !canWait {
		return false
	}
	batch := b.batches[call.User.Name]
	if batch == nil || len(batch.calls) >= min(maxSharedKeepAlives, inFlight/4) {
		batch = &sharedBatch{user: call.User.Name}
		b.batches[call.User.Name] = batch
		time.AfterFunc(sequencer.KeepAliveHold, func() { b.flush(batch) })
	}
	batch.calls = append(batch.calls, call)
	return true
}

func (b *keepAliveBatcher) flush(batch *sharedBatch) {
	b.mu.Lock()
	if b.batches[batch.user] == batch {
		delete(b.batches, batch.user)
	}
	b.mu.Unlock()
	b.forward(batch.calls)
}

// learn records until when a session has enough time left for a keepalive to be held. No lease
// outlives its session, and the leader stamped the keepalive after this member received it (N4).
func (b *keepAliveBatcher) learn(sessionID string, received time.Time, resp *pb.Response) {
	leases := resp.GetKeepAlive().GetLeases()
	var remaining time.Duration
	for _, l := range leases {
		remaining = max(remaining, l.Remaining.AsDuration())
	}
	spare := remaining - sequencer.MinRemainingForHold
	if spare <= 0 || len(leases) > maxSharedLeases {
		return
	}

	b.mu.Lock()
	defer b.mu.Unlock()
	if received.Sub(b.swept) > maxHoldableTime {
		b.swept = received
		maps.DeleteFunc(b.holdable, func(_ string, until time.Time) bool {
			return until.Before(received)
		})
	}
	if len(b.holdable) < maxHoldableSessions {
		b.holdable[sessionID] = received.Add(min(spare, maxHoldableTime))
	}
}

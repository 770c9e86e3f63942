package server

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/leasekeeper/lkactor/sequencer"
	"github.com/leasekeeper/lkactor/sequencer/access"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

const (
	// A shared batch has at most maxSharedKeepAlives keepalives, of sessions with at most
	// maxSharedLeases leases each. That keeps its response far below maxResponseBytes.
	maxSharedKeepAlives = 256
	maxSharedLeases     = 8
	// sharedBatchTimeout ends a shared batch that the leader does not answer. Its clients have sent
	// their keepalives again by then.
	sharedBatchTimeout = 10 * time.Second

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
	forward func(*access.User, []*sequencer.Call)

	mu       sync.Mutex
	holdable map[string]time.Time    // by session ID: until when its next keepalive may be held
	swept    time.Time               // when expired entries were last removed from holdable
	batches  map[string]*sharedBatch // by user name
}

type sharedBatch struct {
	user  *access.User
	calls []*sequencer.Call
}

func newKeepAliveBatcher(forward func(*access.User, []*sequencer.Call)) *keepAliveBatcher {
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
		batch = new(sharedBatch)
		b.batches[call.User.Name] = batch
		time.AfterFunc(sequencer.KeepAliveHold, func() { b.flush(batch) })
	}
	batch.user = call.User
	batch.calls = append(batch.calls, call)
	return true
}

func (b *keepAliveBatcher) flush(batch *sharedBatch) {
	b.mu.Lock()
	if b.batches[batch.user.Name] == batch {
		delete(b.batches, batch.user.Name)
	}
	b.mu.Unlock()
	b.forward(batch.user, batch.calls)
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

// forwardShared forwards a shared batch, which outlives the contexts of its calls.
func (s *Server) forwardShared(user *access.User, calls []*sequencer.Call) {
	err := pb.Errorf(pb.Reason_REASON_NOT_LOGGED, "the leader changed before the keepalive was forwarded")
	if leader := s.remoteLeader(requestUser{User: user}); leader != nil {
		ctx, cancel := context.WithTimeout(context.Background(), sharedBatchTimeout)
		defer cancel()
		err = leader.forward(ctx, user, calls)
	}
	if err == nil {
		return
	}
	for _, call := range calls {
		// forward clears the calls that it has answered.
		if call != nil {
			call.Reply(err.Response())
		}
	}
}

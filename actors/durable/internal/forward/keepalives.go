package forward

import (
	"maps"
	"sync"
	"time"

	"github.com/leasekeeper/lkactor/sequencer"
	"github.com/leasekeeper/lkactor/sequencer/pb"
	"github.com/leasekeeper/lkactor/sequencer/request"
)

const (
	// A shared batch has at most maxSharedKeepAlives calls, which keeps it below largeRequestBytes.
	// Sessions with more than maxSharedLeases leases are not held, because their responses are large.
	maxSharedKeepAlives = 128
	maxSharedLeases     = 8
	// The leader is behind if it has not answered maxUnansweredBatches batches of a user.
	maxUnansweredBatches = 4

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
//
// Other keepalives, and the probes of clients that look for a member, are urgent. They leave at
// once and take the batch with them. If the leader is behind, they leave together when it next
// responds: after an election all calls of a fleet are urgent, and they must not cost the most when
// the members can least afford it.
type keepAliveBatcher struct {
	// forward sends calls to the current leader, and returns when it has responded to all of them.
	forward func([]*sequencer.Call)

	mu       sync.Mutex
	holdable map[string]time.Time  // by session ID: until when its next keepalive may be held
	swept    time.Time             // when expired entries were last removed from holdable
	users    map[string]*userQueue // by name
}

// A userQueue holds the next batch of one user.
type userQueue struct {
	calls      []*sequencer.Call
	urgent     bool        // whether any of the calls is urgent
	timer      *time.Timer // sends the calls after sequencer.KeepAliveHold
	unanswered int         // the batches that await a response
}

func newKeepAliveBatcher(forward func([]*sequencer.Call)) *keepAliveBatcher {
	return &keepAliveBatcher{
		forward:  forward,
		holdable: make(map[string]time.Time),
		users:    make(map[string]*userQueue),
	}
}

// add takes over calls if they are a single keepalive or probe, and reports whether it did.
// Otherwise the caller must forward them. A batch reaches the leader all at once, so it stays well
// below inFlight, the user's limit.
func (b *keepAliveBatcher) add(calls []*sequencer.Call, inFlight int) bool {
	call := calls[0]
	probe := request.IsProbe(call.Request)
	shareable := probe || call.Request.GetKeepAlive() != nil
	if len(calls) > 1 || !shareable {
		return false
	}

	b.mu.Lock()
	defer b.mu.Unlock()
	q := b.users[call.User.Name]
	if q == nil {
		q = new(userQueue)
		b.users[call.User.Name] = q
	}
	if probe || !b.canWait(call) {
		q.urgent = true
	}
	q.calls = append(q.calls, call)

	full := len(q.calls) >= min(maxSharedKeepAlives, inFlight/4)
	leaderIsBehind := q.unanswered >= maxUnansweredBatches
	if full || (q.urgent && !leaderIsBehind) {
		b.send(q)
	} else if q.timer == nil {
		q.timer = time.AfterFunc(sequencer.KeepAliveHold, func() {
			b.mu.Lock()
			defer b.mu.Unlock()
			b.send(q)
		})
	}
	return true
}

// canWait reports whether a keepalive may be held, and arranges to learn from its response. The
// caller must hold mu.
func (b *keepAliveBatcher) canWait(call *sequencer.Call) bool {
	sessionID := call.Request.GetKeepAlive().SessionId
	received := time.Now()
	reply := call.Reply
	call.Reply = func(resp *pb.Response) {
		b.learn(sessionID, received, resp)
		reply(resp)
	}
	until := b.holdable[sessionID]
	// If this keepalive fails, its retry must not wait again.
	delete(b.holdable, sessionID)
	return received.Before(until)
}

// send forwards the calls of a queue in the background. The caller must hold mu.
func (b *keepAliveBatcher) send(q *userQueue) {
	calls := q.calls
	if len(calls) == 0 {
		return
	}
	if q.timer != nil {
		q.timer.Stop()
	}
	*q = userQueue{unanswered: q.unanswered + 1}
	go func() {
		b.forward(calls)
		b.mu.Lock()
		defer b.mu.Unlock()
		q.unanswered--
		if q.urgent {
			b.send(q)
		}
	}()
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

package forward

import (
	"maps"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/leasekeeper/lkactor/sequencer"
	"github.com/leasekeeper/lkactor/sequencer/pb"
	"github.com/leasekeeper/lkactor/sequencer/request"
)

// A follower sends the small calls of many sessions to the leader in shared batches. To fill them,
// it may hold a keepalive back for a moment, if the session has time to spare.

const (
	// A shared batch has at most maxSharedCalls calls, and at most largeRequestBytes. The
	// keepalives of sessions with more than maxSharedLeases leases are not held back, because their
	// responses are large.
	maxSharedCalls  = 128
	maxSharedLeases = 8
	// framingBytes is the most that a shared batch adds to the size of a request.
	framingBytes = 3
	// The leader is behind if it has not answered maxUnansweredBatches batches of a queue. The
	// follower then collects further calls, and sends them when a batch is answered, or after
	// KeepAliveHold at the latest.
	maxUnansweredBatches = 4

	// A follower remembers at most maxHoldableSessions sessions, each for at most maxHoldableTime.
	// Clients send a keepalive at least every 5 s.
	maxHoldableSessions = 1 << 17
	maxHoldableTime     = 30 * time.Second
)

// A batcher lets a follower forward the single calls of one user's sessions in shared batches (N2).
// Each batch is a stream on the connection that Raft uses too, and costs far more than a call. A
// batcher is safe for concurrent use.
//
// A keepalive may wait only if its session has plenty of time left. A follower's engine has no
// clock, so the batcher learns that from the response to the session's previous keepalive.
//
// Other calls, including the probes of clients that look for a member, are urgent. They leave at
// once and take the batch with them. If the leader is behind, they leave together when it next
// responds: after an election all calls of a fleet are urgent, and they must not cost the most when
// the members can least afford it.
type batcher struct {
	// forward sends calls to the current leader. It calls settled once, when the leader has answered
	// or parked all of them.
	forward func(calls []*sequencer.Call, settled func())

	mu       sync.Mutex
	holdable map[string]time.Time // by session ID: until when its next keepalive may be held
	swept    time.Time            // when expired entries were last removed from holdable
	queues   map[queueKey]*queue
}

// A queueKey identifies the calls that may share a batch.
type queueKey struct {
	user  string
	local bool // the calls come from an embedded client, whatever the name of its user
	// The leader responds to a batch as a whole, so the calls for which it reserves capacity, such
	// as keepalives, have batches of their own. Otherwise a keepalive's response would wait for a
	// backlog of acquires.
	reserved bool
}

// A queue holds the next batch for one key.
type queue struct {
	calls      []*sequencer.Call
	bytes      int         // the size of their batch
	urgent     bool        // whether any of the calls is urgent
	timer      *time.Timer // sends the calls after sequencer.KeepAliveHold
	unanswered int         // the batches with calls that are neither answered nor parked
}

func newBatcher(forward func(calls []*sequencer.Call, settled func())) *batcher {
	return &batcher{
		forward:  forward,
		holdable: make(map[string]time.Time),
		queues:   make(map[queueKey]*queue),
	}
}

// add takes over calls if they are a probe or a single small call of a session, and reports whether
// it did. Otherwise the caller must forward them. A batch reaches the leader all at once, so it
// stays well below inFlight, the user's limit.
func (b *batcher) add(calls []*sequencer.Call, inFlight int) bool {
	call := calls[0]
	probe := request.IsProbe(call.Request)
	shareable := probe || request.Is(call.Request, request.Session)
	if len(calls) > 1 || !shareable {
		return false
	}
	size := proto.Size(call.Request) + framingBytes
	if size > largeRequestBytes {
		return false
	}
	key := queueKey{
		user:     call.User.Name,
		local:    call.User == localUser,
		reserved: probe || request.Is(call.Request, request.Reserved),
	}

	b.mu.Lock()
	defer b.mu.Unlock()
	q := b.queues[key]
	if q == nil {
		q = new(queue)
		b.queues[key] = q
	}
	// A large batch would have to share the connection with the uploads of other users.
	if q.bytes+size > largeRequestBytes {
		b.send(q)
	}
	if call.Request.GetKeepAlive() == nil || !b.canWait(call) {
		q.urgent = true
	}
	q.calls = append(q.calls, call)
	q.bytes += size

	full := len(q.calls) >= min(maxSharedCalls, inFlight/4)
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
func (b *batcher) canWait(call *sequencer.Call) bool {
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
	return received.Before(until) && !call.Request.GetKeepAlive().Urgent
}

// send forwards the calls of a queue in the background. The caller must hold mu.
func (b *batcher) send(q *queue) {
	calls := q.calls
	if len(calls) == 0 {
		return
	}
	if q.timer != nil {
		q.timer.Stop()
	}
	*q = queue{unanswered: q.unanswered + 1}
	go b.forward(calls, func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		q.unanswered--
		if q.urgent {
			b.send(q)
		}
	})
}

// learn records until when a session has enough time left for a keepalive to be held. It takes that
// time from the longest lease in resp, and never overestimates it: no lease outlives its session,
// and a lease's remaining time counts from the leader's timestamp, which is later than received,
// when the keepalive reached this follower (N4).
func (b *batcher) learn(sessionID string, received time.Time, resp *pb.Response) {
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

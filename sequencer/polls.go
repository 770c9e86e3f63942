package sequencer

import (
	"time"

	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/access"
	"github.com/leasekeeper/lkactor/sequencer/feed"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

const (
	// maxAcquirePoll is the longest time that an Acquire is parked (A2).
	maxAcquirePoll = 20 * time.Second
	// maxEventPoll is the longest time that a ListEvents is parked (A4).
	maxEventPoll = 10 * time.Second
)

// A poll is a parked Acquire or ListEvents call. Polls exist only on the leader and are not
// replicated. After a leader change, the client repeats its call.
type poll struct {
	call  *Call // nil once the call is answered
	timer *time.Timer

	at     lease.Instant // for Acquire: the request's timestamp
	cursor *feed.Cursor  // for ListEvents
}

// answerQueuedAcquire parks an acquire whose request is queued, or responds with resp if the call
// must not wait (A2).
func (a *sequencerActor) answerQueuedAcquire(call *Call, resp *pb.Response) {
	req := call.Request.GetAcquire()
	// A session has at most one parked call, so a second one makes the first return (A2).
	if earlier := a.acquirePolls[req.SessionId]; earlier != nil {
		a.finishPoll(earlier)
	}

	session, _ := a.machine.Session(req.SessionId) // it is queued, so it is open
	timeout := min(time.Duration(session.TTL)/3, maxAcquirePoll)
	if req.PollTimeout != nil {
		timeout = min(timeout, req.PollTimeout.AsDuration())
	}
	if timeout == 0 || a.term == nil {
		a.reply(call, resp)
		return
	}

	p := &poll{call: call, at: a.machine.Now()}
	a.acquirePolls[req.SessionId] = p
	a.park(p, timeout)
}

// answerListEvents responds with a page of events, or parks the call if there are none yet (A4).
func (a *sequencerActor) answerListEvents(call *Call) {
	req := call.Request.GetListEvents()
	cursor := a.feed.NewCursor(req, call.User)
	resp, cost := cursor.Next()
	call.userState.chargeRead(resp, cost)

	hasNews := resp.GetError() != nil || len(resp.GetListEvents().Events) > 0
	timeout := min(req.PollTimeout.AsDuration(), maxEventPoll)
	if hasNews || timeout == 0 || a.term == nil {
		a.reply(call, resp)
		return
	}
	if !a.mayWatch(call.userState) {
		a.reject(call, access.LimitError("watches", call.userState.quota.Watches))
		return
	}

	p := &poll{call: call, cursor: cursor}
	a.eventPolls[p] = struct{}{}
	call.userState.watches++
	a.park(p, timeout)
}

func (a *sequencerActor) park(p *poll, timeout time.Duration) {
	p.timer = time.AfterFunc(timeout, func() { a.post(p) })
	a.leaveLane(p.call)
	a.deliver(p.call, nil)
}

func (a *sequencerActor) unpark(p *poll, resp *pb.Response) {
	call := p.call
	p.call = nil
	p.timer.Stop()
	if req := call.Request.GetAcquire(); req != nil {
		delete(a.acquirePolls, req.SessionId)
	} else {
		delete(a.eventPolls, p)
		call.userState.watches--
	}
	a.deliver(call, resp)
}

// finishPoll answers a poll with the current state, unless it has already been answered.
func (a *sequencerActor) finishPoll(p *poll) {
	if p.call == nil {
		return
	}
	if req := p.call.Request.GetAcquire(); req != nil {
		a.unpark(p, a.machine.AcquireStatus(req, p.at))
		return
	}
	resp, cost := p.cursor.Next()
	p.call.userState.chargeRead(resp, cost)
	a.unpark(p, resp)
}

func (a *sequencerActor) wakeAcquirePolls() {
	for _, p := range a.decided {
		a.finishPoll(p)
	}
	clear(a.decided)
	a.decided = a.decided[:0]
}

// wakeEventPolls answers the polls that match a new event.
func (a *sequencerActor) wakeEventPolls() {
	a.pollsBehind = false
	for p := range a.eventPolls {
		if !p.cursor.Ready() {
			continue
		}
		if a.mayRead(p.call.userState) {
			a.finishPoll(p)
		} else {
			a.pollsBehind = true
		}
	}
}

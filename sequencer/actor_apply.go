package sequencer

import (
	"fmt"
	"time"

	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/access"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

const (
	// maxAcquirePoll is the longest time that an Acquire is parked (A2).
	maxAcquirePoll = 20 * time.Second
	// maxEventPoll is the longest time that a ListEvents is parked (A4).
	maxEventPoll = 10 * time.Second
)

// A poll is a parked call. Polls exist only on the leader and are not replicated. After a leader
// change, the client repeats its call.
type poll struct {
	call  *Call // nil once the call is answered
	timer *time.Timer

	session *clientRecord // for Acquire
	at      lease.Instant // for Acquire: the request's timestamp
	filter  *eventFilter  // for ListEvents
	after   uint64        // for ListEvents: the last revision examined
}

// applyCommitted applies a proposal from the journal.
func (a *sequencerActor) applyCommitted(committed *pb.Proposal) error {
	if applied := a.machine.live.applied; committed.Applied != applied {
		return fmt.Errorf("the log is corrupt: this entry follows command %d, but the state is at command %d",
			committed.Applied, applied)
	}
	if p := a.proposed; p != nil && p.Term == committed.Term && p.Id == committed.Id {
		a.applyOwn(p)
		return nil
	}
	for _, cmd := range committed.Commands {
		// If this member rejects one of the leader's own commands, such as a newer cluster
		// version, its state no longer matches the leader's.
		if resp := a.apply(cmd, nil); resp != nil && cmd.GetRequest() == nil {
			return resp.GetError()
		}
	}
	a.wakeEventPolls()
	return nil
}

// applyOwn applies one of this member's proposals and answers its calls.
//
// Responses are held until the last command is applied. If a command panics, an operator may skip
// the whole entry, and a token that had already been reported would then be issued again.
func (a *sequencerActor) applyOwn(p *proposal) {
	p.applied, a.holding = true, true
	for i, cmd := range p.Commands {
		a.apply(cmd, p.calls[i])
		if cmd.GetTick().GetWallTime() != nil && a.term != nil {
			a.term.nextWallTime = p.at.Add(wallTimeInterval)
		}
	}
	a.holding = false
	for _, d := range a.outbox {
		a.deliver(d.call, d.resp)
	}
	clear(a.outbox)
	a.outbox = a.outbox[:0]

	a.round++
	a.wakeEventPolls()
	postponed := make(map[*lane][]*Call)
	for _, call := range p.queries {
		switch {
		case a.mayRead(call.tenant), isPing(call.Request):
			a.answerQuery(call, p.at)
		case a.term != nil:
			postponed[call.lane] = append(postponed[call.lane], call)
		default:
			a.reply(call, a.notLeader().Response())
		}
	}
	for l, calls := range postponed {
		a.insert(l, 0, calls...)
	}
}

// apply applies a command and responds to its call, if any. It also responds to the parked acquires
// whose status the command changed.
func (a *sequencerActor) apply(cmd *pb.Command, call *Call) *pb.Response {
	a.command = cmd
	// Advancing the clock can expire leases and grant their locks to parked acquires. Report those
	// grants now, because the command may replace a session's last acquire.
	a.machine.advance(lease.Instant(cmd.Time))
	a.wakeAcquirePolls()

	resp := a.machine.Apply(cmd)
	a.wakeAcquirePolls()
	switch {
	case call == nil:
	case resp.GetAcquire() != nil:
		a.answerAcquire(call, resp)
	default:
		a.reply(call, resp)
	}
	a.command = nil
	return resp
}

// onEvent is called for each event that the machine emits.
func (a *sequencerActor) onEvent(e *lease.Event) {
	if e.FromQueue || e.Type == lease.EventWithdrawn {
		if p := a.acquirePolls[e.Client]; p != nil {
			a.decided = append(a.decided, p)
		}
	}
	if e.Type == lease.EventDeadlock {
		if t := a.tenants[e.Detail.Deadlock.Requester.User]; t != nil {
			t.deadlockProneUntil = e.At.Add(deadlockMemory)
		}
	}
	if a.term != nil && a.config.OnEvent != nil {
		a.config.OnEvent(e)
	}
}

// answerAcquire responds to an acquire, or parks it while its request is queued (A2).
func (a *sequencerActor) answerAcquire(call *Call, resp *pb.Response) {
	if resp.GetAcquire().Status != pb.AcquireStatus_ACQUIRE_STATUS_QUEUED {
		a.reply(call, resp)
		return
	}
	req := call.Request.GetAcquire()
	c := a.machine.clients.get(req.SessionId)
	if earlier := a.acquirePolls[c.id]; earlier != nil {
		a.finishPoll(earlier)
	}
	timeout := min(time.Duration(c.Session().TTL)/3, maxAcquirePoll)
	if req.PollTimeout != nil {
		timeout = min(timeout, req.PollTimeout.AsDuration())
	}
	if timeout == 0 || a.term == nil {
		a.reply(call, resp)
		return
	}
	p := &poll{call: call, session: c, at: a.machine.now}
	a.acquirePolls[c.id] = p
	a.park(p, timeout)
}

// answerQuery responds to a query as of now, or parks a ListEvents that found no events.
func (a *sequencerActor) answerQuery(call *Call, now lease.Instant) {
	resp := view{a.machine, now, call.User}.query(call.Request)
	a.chargeRead(call, resp)
	timeout := min(call.Request.GetListEvents().GetPollTimeout().AsDuration(), maxEventPoll)
	switch t := call.tenant; {
	case !isEmptyEventPage(resp) || timeout == 0 || a.term == nil:
		a.reply(call, resp)
	case !a.mayWatch(t):
		a.reject(call, access.LimitError("watches", t.quota.Watches))
	default:
		filter := newEventFilter(call.Request.GetListEvents(), call.User)
		p := &poll{call: call, filter: filter, after: resp.GetListEvents().Revision}
		a.eventPolls[p] = struct{}{}
		t.watches++
		a.park(p, timeout)
	}
}

func isEmptyEventPage(resp *pb.Response) bool {
	page := resp.GetListEvents()
	return page != nil && len(page.Events) == 0
}

func (a *sequencerActor) park(p *poll, timeout time.Duration) {
	p.timer = time.AfterFunc(timeout, func() { a.post(p) })
	p.call.leaveLane()
	a.deliver(p.call, nil)
}

func (a *sequencerActor) unpark(p *poll, resp *pb.Response) {
	if p.session != nil {
		delete(a.acquirePolls, p.session.id)
	} else {
		delete(a.eventPolls, p)
		p.call.tenant.watches--
	}
	call := p.call
	p.call = nil
	p.timer.Stop()
	a.deliver(call, resp)
}

// finishPoll answers a poll with the current state, unless it has already been answered.
func (a *sequencerActor) finishPoll(p *poll) {
	switch {
	case p.call == nil:
	case p.session == nil:
		resp := a.machine.listEvents(p.filter, p.after)
		a.chargeRead(p.call, resp)
		a.unpark(p, resp)
	case p.session.Session() == nil:
		a.unpark(p, sessionNotFound(p.session.id.ID).Response())
	default:
		a.unpark(p, a.machine.viewAt(p.at).acquireStatus(p.session, p.call.Request.GetAcquire().Seq))
	}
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
	log := &a.machine.live.events
	a.pollsBehind = false
	for p := range a.eventPolls {
		for log.compacted() <= p.after && p.after < log.revision && !p.filter.matches(log.at(p.after+1)) {
			p.after++
		}
		switch {
		case p.after == log.revision:
		case a.mayRead(p.call.tenant):
			a.finishPoll(p)
		default:
			a.pollsBehind = true
		}
	}
}

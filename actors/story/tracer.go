package story

import (
	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer"
)

// A tracer converts a machine's events, and adds what it remembers of the past.
type tracer struct {
	machine *sequencer.Machine
	emit    func(*Event)
	state   *State
	live    bool

	// The current operation.
	place Place
	doing lease.Kind
	now   lease.Instant
	round int // the number of victims of the last queued request
}

func (t *tracer) event(kind Kind, at lease.Instant) *Event {
	e := &Event{Kind: kind, Live: t.live, Place: t.place, Doing: t.doing, At: at, Noticed: t.now}
	if t.live {
		e.Noticed = at // a tick follows every deadline, so the delay is not worth reporting
	}
	return e
}

func (t *tracer) observe(from *lease.Event) {
	e := t.event(0, from.At)
	e.Lock, e.Mode, e.Token, e.Until, e.Reason = from.Lock, from.Mode, from.Token, from.Deadline, from.Cause
	if from.Client != nil {
		e.Client, e.Age = from.Client.Name, from.Client.Age
	}
	if from.Detail != nil {
		e.By = from.Detail.User
	}
	switch from.Type {
	case lease.EventQueued:
		t.queued(e)
	case lease.EventGranted:
		t.granted(e, from.FromQueue)
	case lease.EventRenewed:
		t.moved(e, Renewed)
	case lease.EventRevoked:
		t.moved(e, Revoked)
	case lease.EventLeaseEnded, lease.EventWithdrawn:
		t.ended(e)
	case lease.EventMinHoldStarted:
		e.Kind = MinHoldStarted
	case lease.EventMinHoldEnded:
		e.Kind = MinHoldEnded
		t.state.lock(e.Lock).latest = nil // the next grant is not caused by the lease's end
	case lease.EventDeadlock:
		t.deadlock(e, from.Detail.Deadlock)
	case lease.EventWriteRejected:
		e.Key, e.Code = from.Detail.Key, lease.StaleToken
		if t.rejectedWrite(e); e.Newer == nil || e.Newer.Token != from.Detail.Accepted {
			e.Newer = &Write{Token: from.Detail.Accepted}
		}
	case lease.EventSessionOpened:
		e.Kind, e.By, e.Metadata = SessionOpened, from.Client.User, from.Client.Metadata
	case lease.EventClientEnded:
		if e.Kind = SessionEnded; !t.live {
			e.Kind, e.Reason = Aborted, 0
		}
	}
	t.emit(e)
}

func (t *tracer) queued(e *Event) {
	l := t.state.lock(e.Lock)
	e.Kind, e.Until, t.round = Queued, 0, 0
	e.Behind = l.queue.last().copy()
	e.Holders, e.HolderCount = l.holders.list(MostHolders), l.holders.size()
	c := &Claim{Lock: e.Lock, Client: e.Client, Age: e.Age, Mode: e.Mode, Since: e.At, Asked: t.place}
	l.queue.push(c)
	t.state.waiting[c.Client] = c
	e.Position = l.queue.size()
}

func (t *tracer) granted(e *Event, fromQueue bool) {
	l := t.state.lock(e.Lock)
	e.Kind, e.FromQueue = Granted, fromQueue
	c := &Claim{Lock: e.Lock, Client: e.Client, Age: e.Age, Mode: e.Mode, Asked: t.place}
	if fromQueue {
		delete(t.state.waiting, e.Client)
		c = l.queue.pull(e.Client)
		e.Since, e.Cause = c.Since, l.latest
	}
	c.Token, c.Since, c.Until = e.Token, e.At, e.Until
	t.state.hold(l, c)
}

// moved records a lease's new deadline.
func (t *tracer) moved(e *Event, kind Kind) {
	held := t.state.lock(e.Lock).holders.find(e.Client)
	e.Kind, e.Since, e.Was = kind, held.Since, held.Until
	held.Until = e.Until
}

func (t *tracer) ended(e *Event) {
	l := t.state.lock(e.Lock)
	c := t.state.leave(l, e.Lock, e.Client)
	switch {
	case !c.Holds():
		e.Kind, e.Until = Withdrawn, 0
	case e.Reason == lease.CauseExpired || e.Reason == lease.CauseSessionExpired:
		e.Kind = Lapsed
	default:
		e.Kind = Released
	}
	e.Since = c.Since
	l.latest = &Ending{Claim: *c, Kind: e.Kind, Reason: e.Reason, At: e.At, By: t.place}
	l.endings[c.Client] = l.latest
}

func (t *tracer) deadlock(e *Event, d *lease.Deadlock) {
	t.round++
	e.Kind, e.Lock, e.Round, e.Deadlock = Deadlock, d.Lock, t.round, d
	if d.Unexplained { // omit the fields that describe an earlier victim
		e.Deadlock = &lease.Deadlock{Requester: d.Requester, Lock: d.Lock, Victim: d.Victim, Unexplained: true}
	}
}

// wrote records an accepted write or delete.
func (t *tracer) wrote(e *Event) {
	l := t.state.lock(e.Lock)
	e.Owner = l.grants[e.Token]
	l.accepted = &Write{Token: e.Token, Owner: e.Owner, At: e.At, By: t.place}
}

func (t *tracer) rejectedWrite(e *Event) {
	e.Kind, e.Newer, e.Owner = Refused, t.state.Accepted(e.Lock), t.state.peek(e.Lock).grants[e.Token]
}

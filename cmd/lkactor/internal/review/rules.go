package review

import (
	"slices"

	"github.com/leasekeeper/lkactor/deadlock"
	"github.com/leasekeeper/lkactor/lockactor/lease"
)

// Do runs a plain operation by the rules.
func (s *service) Do(op *lease.Operation, result *lease.Result) {
	if !op.Timeless() {
		s.now = max(s.now, op.At)
	}
	s.expire()
	if code := op.Check(); code != lease.OK {
		*result = lease.Fail(code)
		return
	}
	*result = s.do(op)
}

func (s *service) do(op *lease.Operation) lease.Result {
	switch op.Kind {
	case lease.Acquire:
		return s.acquire(op)
	case lease.Renew:
		c := s.client(op.Client).held[op.Lock]
		if c == nil {
			return lease.Fail(lease.NotHolder)
		}
		s.setExpiry(c, s.now.Add(op.TTL))
		s.onChange(change{claim: c, event: lease.EventRenewed, at: s.now})
		return lease.Result{Outcome: lease.Renewed, Token: c.token, ExpiresAt: c.expiresAt}
	case lease.Release:
		c := s.claim(op.Lock, op.Client)
		if c == nil {
			return lease.Fail(lease.NotHolder)
		}
		if s.release(c, lease.CauseReleased); !c.granted() {
			return lease.Result{Outcome: lease.Withdrawn}
		}
		return lease.Result{Outcome: lease.Released}
	case lease.Inspect:
		return lease.Result{Outcome: lease.Inspected, Detail: &lease.Detail{Lock: s.inspect(op.Lock)}}
	case lease.Status:
		return lease.Result{Outcome: lease.Reported, Detail: &lease.Detail{Client: s.client(op.Client).status()}}
	case lease.Write:
		if code := s.lock(op.Lock).store.Write(op.Key, op.Value, op.Token); code != lease.OK {
			return lease.Fail(code)
		}
		return lease.Result{Outcome: lease.Written}
	case lease.Read:
		if value, ok := s.lock(op.Lock).store.Read(op.Key); ok {
			return lease.Result{Outcome: lease.Value, Value: value}
		}
		return lease.Result{Outcome: lease.Null}
	default:
		return s.repeat(op.Repeat)
	}
}

func (s *service) repeat(r *lease.Repetition) lease.Result {
	start, tally := s.now, new(lease.Tally)
	if !r.Fits(start) {
		return lease.Fail(lease.InvalidArguments)
	}
	for i := range r.Count {
		var result lease.Result
		s.Do(&r.Expand(nil, start, i, i+1)[0], &result)
		tally.Add(&result)
	}
	return lease.Result{Outcome: lease.Repeated, Detail: &lease.Detail{Tally: tally}}
}

// expire ends the leases that are due, each at its own expiry (T3).
func (s *service) expire() {
	for c, ok := s.expiries.Min(); ok && c.expiresAt <= s.now; c, ok = s.expiries.Min() {
		s.remove(c, lease.CauseExpired, c.expiresAt)
		if l := s.lock(c.lock); l.holders.Len() == 0 {
			s.advance(l, c.expiresAt)
		}
	}
}

func (s *service) release(c *claim, cause lease.Cause) {
	s.remove(c, cause, s.now)
	s.advance(s.lock(c.lock), s.now)
}

func (l *lockState) compatible(c *claim) bool {
	return l.holders.Len() == 0 || c.mode == lease.Shared && l.heldIn(lease.Shared)
}

// advance grants requests from the head of the queue (Q3).
func (s *service) advance(l *lockState, at lease.Instant) {
	held := l.holders.Len() > 0
	for e := l.queue.Front(); e != nil && l.compatible(e.Value.(*claim)); e = l.queue.Front() {
		c := l.queue.Remove(e).(*claim)
		s.client(c.client).waiting = nil
		l.grant(c, at)
		s.add(c, at, true)
		s.joined = s.joined || held
	}
}

func (l *lockState) grant(c *claim, at lease.Instant) {
	l.counter++
	c.token, c.expiresAt = l.counter, at.Add(c.ttl)
}

// request grants or queues c (Q1).
func (s *service) request(c *claim) {
	if l := s.lock(c.lock); l.queue.Len() == 0 && l.compatible(c) {
		l.grant(c, s.now)
	}
	s.add(c, s.now, false)
}

func (s *service) acquire(op *lease.Operation) lease.Result {
	client := s.client(op.Client)
	if client.waiting != nil || client.held[op.Lock] != nil {
		return lease.Fail(lease.ClientBusy)
	}
	c := &claim{pair: pair{op.Lock, op.Client}, mode: op.Mode, ttl: op.TTL}
	s.request(c)
	result := lease.Result{Outcome: lease.Deadlocked}
	if victims := s.breakCycles(client); victims != nil {
		result.Detail = &lease.Detail{Victims: victims}
	}
	if c.granted() {
		result.Outcome, result.Token, result.ExpiresAt = lease.Granted, c.token, c.expiresAt
	} else if client.waiting != nil {
		result.Outcome, result.Position = lease.Queued, s.lock(op.Lock).queue.Len()
	}
	return result
}

// breakCycles aborts clients until no cycle passes through the requester (D3 to D6).
func (s *service) breakCycles(requester *clientState) (victims []string) {
	for s.joined = true; s.joined && requester.waiting != nil; {
		s.joined = false
		for _, victim := range s.findVictims(requester) {
			victims = append(victims, victim.Name)
			if victim.waiting != nil {
				s.abort(victim.waiting)
			}
			for _, c := range victim.leases() {
				s.abort(c)
			}
			victim.Age = 0
			if s.joined || requester.waiting == nil {
				break
			}
		}
	}
	return victims
}

func (s *service) abortClaim(c *claim) { s.release(c, lease.CauseDeadlockVictim) }

// youngestOnCycles runs the engine's victim search on the locks that the requester can reach.
func (s *service) youngestOnCycles(requester *clientState) (victims []*clientState) {
	locks := []string{requester.waiting.lock}
	reached, cycle := map[string]bool{locks[0]: true}, false
	if !slices.ContainsFunc(requester.leases(), func(c *claim) bool { return s.lock(c.lock).queue.Len() > 0 }) {
		return nil
	}
	for i := 0; i < len(locks); i++ {
		for _, h := range claimsIn(&s.lock(locks[i]).holders) {
			cycle = cycle || h.client == requester.Name
			if w := s.client(h.client).waiting; w != nil && !reached[w.lock] {
				reached[w.lock], locks = true, append(locks, w.lock)
			}
		}
	}
	if !cycle {
		return nil
	}
	var graph deadlock.Graph
	var reply deadlock.Reply
	ids := make(map[string]*lease.Client)
	for i, lock := range locks {
		for _, c := range s.claims(lock) {
			if ids[c.client] == nil {
				ids[c.client] = &lease.Client{Name: c.client, Age: s.client(c.client).Age, Index: len(ids)}
			}
			e := lease.Event{Type: lease.EventQueued, Lease: lease.Lease{Client: ids[c.client]}}
			if c.granted() {
				e.Type = lease.EventGranted
			}
			graph.Handle(&deadlock.Command{Op: deadlock.Update, Lock: i, Events: []lease.Event{e}}, &reply)
		}
	}
	graph.Handle(&deadlock.Command{Op: deadlock.FindVictims, Requester: ids[requester.Name]}, &reply)
	for _, id := range reply.Victims {
		victims = append(victims, s.client(id.Name))
	}
	return victims
}

func (s *service) inspect(lock string) *lease.LockView {
	v := new(lease.LockView)
	for _, c := range s.claims(lock) {
		if c.granted() {
			v.Holders = append(v.Holders, lease.HolderView{Client: c.client, Mode: c.mode, Token: c.token, ExpiresAt: c.expiresAt})
		} else {
			v.Queue = append(v.Queue, lease.WaiterView{Client: c.client, Mode: c.mode})
		}
	}
	return v
}

func (c *clientState) status() *lease.ClientView {
	v := &lease.ClientView{Age: c.Age}
	for _, h := range c.leases() {
		v.Holds = append(v.Holds, lease.HoldView{Lock: h.lock, Mode: h.mode, Token: h.token, ExpiresAt: h.expiresAt})
	}
	if c.waiting != nil {
		v.Waiting = c.waiting.lock
	}
	return v
}

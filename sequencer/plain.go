package sequencer

import (
	"strings"

	"github.com/leasekeeper/lkactor/clientactor"
	"github.com/leasekeeper/lkactor/lockactor"
	"github.com/leasekeeper/lkactor/lockactor/lease"
)

// repeatBatch is the number of runs of a repeat that are expanded at a time.
const repeatBatch = 1024

// Do runs one operation of a plain log and stores its result (O).
func (m *Machine) Do(op *lease.Operation, result *lease.Result) {
	now := m.now
	if !op.Timeless() {
		now = max(now, op.At) // O4, O11
	}
	if m.observer.Begin != nil {
		m.observer.Begin(now, op)
	}
	m.advance(now)
	*result = m.do(op)
	if m.observer.End != nil {
		m.observer.End(result)
	}
}

func (m *Machine) do(op *lease.Operation) lease.Result {
	if code := op.Check(); code != lease.OK {
		return lease.Fail(code)
	}
	switch op.Kind {
	case lease.Acquire:
		return m.doAcquire(op)
	case lease.Renew:
		return m.doChange(op, lockactor.Command{Op: lockactor.Renew, Deadline: m.now.Add(op.TTL)})
	case lease.Release:
		return m.doChange(op, lockactor.Command{Op: lockactor.Release, Cause: lease.CauseReleased})
	case lease.Inspect:
		return lease.Result{Outcome: lease.Inspected, Detail: &lease.Detail{Lock: m.inspect(op.Lock)}}
	case lease.Status:
		return lease.Result{Outcome: lease.Reported, Detail: &lease.Detail{Client: m.status(op.Client)}}
	case lease.Write:
		write := lockactor.Command{Op: lockactor.Write, Key: op.Key, Value: op.Value, Token: op.Token}
		if !m.askLock(m.ensureLock(op.Lock), write).OK {
			return lease.Fail(lease.StaleToken)
		}
		return lease.Result{Outcome: lease.Written}
	case lease.Read:
		if value, ok := m.storedValue(op.Lock, op.Key); ok {
			return lease.Result{Outcome: lease.Value, Value: value}
		}
		return lease.Result{Outcome: lease.Null}
	default:
		return m.repeat(op.Repeat)
	}
}

func (m *Machine) doAcquire(op *lease.Operation) lease.Result {
	c := m.clients.get(op.Client)
	if c == nil {
		m.lastAge++ // C2
		name := strings.Clone(op.Client)
		c = m.addClient(name, &lease.Client{Name: name, Age: m.lastAge}, clientactor.Client{})
	} else if m.askClient(c, clientactor.Command{Op: clientactor.CheckBusy, Lock: op.Lock}) == clientactor.Busy {
		return lease.Fail(lease.ClientBusy)
	}
	l := m.ensureLock(op.Lock)
	victims := m.request(c, l, lease.Options{Mode: op.Mode, TTL: op.TTL})

	// The result describes the request after all aborts (D7).
	result := lease.Result{Outcome: lease.Deadlocked}
	if c.Waiting() != "" {
		result = lease.Result{Outcome: lease.Queued, Position: l.NumWaiters()}
	} else if held := c.Lease(l.Name()); held != nil {
		result = lease.Result{Outcome: lease.Granted, Token: held.Token, ExpiresAt: held.Deadline}
	}
	if victims != nil {
		result.Detail = &lease.Detail{Victims: victims}
	}
	return result
}

// doChange forwards a renew or release to its lock (L2 to L5).
func (m *Machine) doChange(op *lease.Operation, cmd lockactor.Command) lease.Result {
	c := m.clients.get(op.Client)
	if c == nil {
		return lease.Fail(lease.NotHolder)
	}
	reply := m.changeLease(c, op.Lock, cmd)
	if !reply.OK {
		return lease.Fail(lease.NotHolder)
	}
	switch e := &reply.Events[0]; e.Type {
	case lease.EventRenewed:
		return lease.Result{Outcome: lease.Renewed, Token: e.Token, ExpiresAt: e.Deadline}
	case lease.EventWithdrawn:
		return lease.Result{Outcome: lease.Withdrawn}
	default:
		return lease.Result{Outcome: lease.Released}
	}
}

func (m *Machine) inspect(lock string) *lease.LockView {
	l, v := m.peekLock(lock), new(lease.LockView)
	for h := range l.Holders() {
		v.Holders = append(v.Holders,
			lease.HolderView{Client: h.Client.Name, Mode: h.Mode, Token: h.Token, ExpiresAt: h.Deadline})
	}
	for w := range l.Waiters() {
		v.Queue = append(v.Queue, lease.WaiterView{Client: w.Client.Name, Mode: w.Mode})
	}
	return v
}

func (m *Machine) status(client string) *lease.ClientView {
	c := m.clients.get(client)
	if c == nil {
		return new(lease.ClientView) // C3
	}
	v := &lease.ClientView{Age: c.id.Age, Waiting: c.Waiting()}
	for _, h := range c.Leases() {
		v.Holds = append(v.Holds, lease.HoldView{Lock: h.Lock, Mode: h.Mode, Token: h.Token, ExpiresAt: h.Deadline})
	}
	return v
}

// storedValue returns the last accepted value for a key and reports whether there is one (F2).
func (m *Machine) storedValue(lock, key string) (string, bool) {
	_, values := m.peekLock(lock).Store()
	value, ok := values[key]
	return value, ok
}

// repeat runs a template and tallies the results (R).
func (m *Machine) repeat(r *lease.Repetition) lease.Result {
	start := m.now
	if !r.Fits(start) {
		return lease.Fail(lease.InvalidArguments)
	}
	tally := new(lease.Tally)
	var ops []lease.Operation
	var result lease.Result
	for first := int64(0); first < r.Count; first += repeatBatch {
		ops = r.Expand(ops[:0], start, first, min(first+repeatBatch, r.Count))
		for i := range ops {
			m.Do(&ops[i], &result)
			tally.Add(&result)
		}
	}
	return lease.Result{Outcome: lease.Repeated, Detail: &lease.Detail{Tally: tally}}
}

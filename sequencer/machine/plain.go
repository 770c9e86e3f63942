package machine

import (
	"strings"

	"github.com/leasekeeper/lkactor/lockactor"
	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/internal/repeat"
)

// NewPlain returns an empty machine for the operations of a plain log (E1). Its actors run inline,
// on the caller's goroutine.
func NewPlain() *Machine { return newMachine(lease.MinInstant, maxIdlePlainActors) }

// Do runs one operation on a plain machine and stores its result. It does not validate op; see
// [lease.Operation].
func (m *Machine) Do(op *lease.Operation, result *lease.Result) {
	now := m.now
	if !op.Untimed {
		now = max(now, op.At) // an earlier timestamp never sets the clock back (O11)
	}
	if m.observer.Begin != nil {
		m.observer.Begin(now, op)
	}
	m.Advance(now)
	*result = m.do(op)
	if m.observer.End != nil {
		m.observer.End(result)
	}
}

func (m *Machine) do(op *lease.Operation) lease.Result {
	switch op.Kind {
	case lease.Invalid:
		return failure(op.Code)
	case lease.Acquire:
		return m.doAcquire(op)
	case lease.Renew:
		return m.doRenew(op)
	case lease.Release:
		return m.doRelease(op)
	case lease.Inspect:
		return m.inspect(op.Lock)
	case lease.Status:
		return m.status(op.Client)
	case lease.Write:
		return m.doWrite(op)
	case lease.Read:
		return lease.Result{Outcome: lease.Value, Value: m.storedValue(op.Lock, op.Key)}
	default:
		return m.repeat(op.Repeat)
	}
}

func (m *Machine) doAcquire(op *lease.Operation) lease.Result {
	c := m.clients.get(op.Client)
	if c == nil {
		m.lastAge++ // the first acquire registers a client (C2)
		name := strings.Clone(op.Client)
		c = m.addClient(name, &lease.ClientInfo{Name: name, Age: m.lastAge})
	}
	if m.isBusy(c, op.Lock) {
		return failure(lease.ClientBusy)
	}

	l := m.ensureLock(op.Lock)
	result := m.acquireLock(l, lockactor.Acquire{Client: c.info, Options: lease.Options{Mode: op.Mode, TTL: op.TTL}})
	if result.Lease.Granted() {
		return lease.Result{Outcome: lease.Granted, Token: result.Lease.Token, ExpiresAt: result.Lease.Deadline}
	}

	// The result describes the request after all aborts (D7).
	victims := m.breakCycles(c)
	if c.Waiting != "" {
		// The request is still the last in its queue.
		return lease.Result{Outcome: lease.Queued, Position: l.Waiters, Victims: victims}
	}
	if held := m.leaseOf(c, l.name); held != nil {
		return lease.Result{Outcome: lease.Granted, Token: held.Token, ExpiresAt: held.Deadline, Victims: victims}
	}
	return lease.Result{Outcome: lease.Deadlocked, Victims: victims}
}

// doRenew sets the expiry of a lease, which may also shorten it. Only its holder can (L2, L3).
func (m *Machine) doRenew(op *lease.Operation) lease.Result {
	c := m.clients.get(op.Client)
	if c == nil {
		return failure(lease.NotHolder)
	}
	result := m.renewLease(op.Lock, lockactor.Renew{Client: c.info, Deadline: m.now.Add(op.TTL)})
	if !result.OK {
		return failure(lease.NotHolder)
	}
	return lease.Result{Outcome: lease.Renewed, Token: result.Lease.Token, ExpiresAt: result.Lease.Deadline}
}

// doRelease ends the client's lease, or withdraws its queued request (L4, L5).
func (m *Machine) doRelease(op *lease.Operation) lease.Result {
	c := m.clients.get(op.Client)
	if c == nil {
		return failure(lease.NotHolder)
	}
	result := m.releaseLock(op.Lock, lockactor.Release{Client: c.info, Cause: lease.CauseReleased})
	if !result.OK {
		return failure(lease.NotHolder)
	}
	if result.Withdrawn {
		return lease.Result{Outcome: lease.Withdrawn}
	}
	return lease.Result{Outcome: lease.Released}
}

// doWrite stores a value unless its token is stale. The token need not belong to a lease (F1).
func (m *Machine) doWrite(op *lease.Operation) lease.Result {
	l := m.ensureLock(op.Lock)
	result := m.commandLock(l, &lockactor.Write{Key: op.Key, Value: op.Value, Token: op.Token})
	if !result.OK {
		return failure(lease.StaleToken)
	}
	return lease.Result{Outcome: lease.Written}
}

func (m *Machine) inspect(lock string) lease.Result {
	l := m.peekLock(lock)
	d := m.describeLock(l, lockactor.Describe{MaxHolders: l.Holders, MaxWaiters: l.Waiters})
	return lease.Result{Outcome: lease.Inspected, Leases: d.Holders, Queue: d.Waiters}
}

func (m *Machine) status(client string) lease.Result {
	result := lease.Result{Outcome: lease.Reported}
	c := m.clients.get(client)
	if c == nil {
		return result // asking for a status registers no client (C3)
	}
	result.Age = c.info.Age
	result.Leases = m.leases(c)
	if c.Waiting != "" {
		result.Queue = []lease.Entry{{Lock: c.Waiting, Client: c.info}}
	}
	return result
}

// repeat runs a template and tallies the results (R2).
func (m *Machine) repeat(r *lease.Repetition) lease.Result {
	if !r.Fits(m.now) {
		return failure(lease.InvalidArguments)
	}
	total := lease.Result{Outcome: lease.Repeated, Tally: make(map[string]int)}
	var result lease.Result
	for op := range repeat.Runs(r, m.now) {
		m.Do(op, &result)
		total.Tally[result.Label()]++
		total.Aborted += len(result.Victims)
	}
	return total
}

func failure(code lease.Code) lease.Result { return lease.Result{Outcome: lease.Failed, Code: code} }

package machine

import (
	"strings"

	"github.com/leasekeeper/lkactor/lockactor"
	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/internal/repeat"
	"github.com/leasekeeper/lkactor/sequencer/plain"
)

// NewPlain returns an empty machine for the operations of a plain log (E1). Its actors run inline,
// on the caller's goroutine.
func NewPlain() *Machine { return newMachine(lease.MinInstant, maxIdlePlainActors) }

// Do runs one operation on a plain machine and stores its result. It does not validate op; see
// [plain.Operation].
func (m *Machine) Do(op *plain.Operation, result *plain.Result) {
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

func (m *Machine) do(op *plain.Operation) plain.Result {
	switch op.Kind {
	case plain.Invalid:
		return failure(op.Code)
	case plain.Acquire:
		return m.doAcquire(op)
	case plain.Renew:
		return m.doRenew(op)
	case plain.Release:
		return m.doRelease(op)
	case plain.Inspect:
		return m.inspect(op.Lock)
	case plain.Status:
		return m.status(op.Client)
	case plain.Write:
		return m.doWrite(op)
	case plain.Read:
		return plain.Result{Outcome: plain.Value, Value: m.storedValue(op.Lock, op.Key)}
	default:
		return m.repeat(op.Repeat)
	}
}

func (m *Machine) doAcquire(op *plain.Operation) plain.Result {
	c := m.clients.get(op.Client)
	if c == nil {
		m.lastAge++ // the first acquire registers a client (C2)
		name := strings.Clone(op.Client)
		c = m.addClient(name, &lease.ClientInfo{Name: name, Age: m.lastAge})
	}
	if m.isBusy(c, op.Lock) {
		return failure(plain.ClientBusy)
	}

	l := m.ensureLock(op.Lock)
	result := m.acquireLock(l, lockactor.Acquire{Client: c.info, Options: lease.Options{Mode: op.Mode, TTL: op.TTL}})
	if result.Lease.Granted() {
		return plain.Result{Outcome: plain.Granted, Token: result.Lease.Token, ExpiresAt: result.Lease.Deadline}
	}

	// Aborting a victim may grant this request or withdraw it, so the result describes the request
	// after all aborts (D7).
	victims := m.breakCycles(c)
	if c.Waiting != "" {
		// The request is still the last in its queue.
		return plain.Result{Outcome: plain.Queued, Position: l.Waiters, Victims: victims}
	}
	if held := m.leaseOf(c, l.name); held != nil {
		return plain.Result{Outcome: plain.Granted, Token: held.Token, ExpiresAt: held.Deadline, Victims: victims}
	}
	return plain.Result{Outcome: plain.Deadlocked, Victims: victims}
}

// doRenew sets the expiry of a lease, which may also shorten it. Only its holder can (L2, L3).
func (m *Machine) doRenew(op *plain.Operation) plain.Result {
	c := m.clients.get(op.Client)
	if c == nil {
		return failure(plain.NotHolder)
	}
	result := m.renewLease(op.Lock, lockactor.Renew{Client: c.info, Deadline: m.now.Add(op.TTL)})
	if !result.OK {
		return failure(plain.NotHolder)
	}
	return plain.Result{Outcome: plain.Renewed, Token: result.Lease.Token, ExpiresAt: result.Lease.Deadline}
}

// doRelease ends the client's lease, or withdraws its queued request (L4, L5).
func (m *Machine) doRelease(op *plain.Operation) plain.Result {
	c := m.clients.get(op.Client)
	if c == nil {
		return failure(plain.NotHolder)
	}
	result := m.releaseLock(op.Lock, lockactor.Release{Client: c.info, Cause: lease.CauseReleased})
	if !result.OK {
		return failure(plain.NotHolder)
	}
	if result.Withdrawn {
		return plain.Result{Outcome: plain.Withdrawn}
	}
	return plain.Result{Outcome: plain.Released}
}

// doWrite stores a value unless the store has accepted a higher token (F1). Like an external store,
// it knows nothing of leases, so the token need not belong to one.
func (m *Machine) doWrite(op *plain.Operation) plain.Result {
	l := m.ensureLock(op.Lock)
	result := m.commandLock(l, &lockactor.Write{Key: op.Key, Value: op.Value, Token: op.Token})
	if !result.OK {
		return failure(plain.StaleToken)
	}
	return plain.Result{Outcome: plain.Written}
}

func (m *Machine) inspect(lock string) plain.Result {
	l := m.peekLock(lock)
	d := m.describeLock(l, lockactor.Describe{MaxHolders: l.Holders, MaxWaiters: l.Waiters})
	return plain.Result{Outcome: plain.Inspected, Leases: d.Holders, Queue: d.Waiters}
}

func (m *Machine) status(client string) plain.Result {
	result := plain.Result{Outcome: plain.Reported}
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
func (m *Machine) repeat(r *plain.Repetition) plain.Result {
	if !r.Fits(m.now) {
		return failure(plain.InvalidArguments)
	}
	total := plain.Result{Outcome: plain.Repeated, Tally: make(map[string]int)}
	var result plain.Result
	for op := range repeat.Runs(r, m.now) {
		m.Do(op, &result)
		total.Tally[result.Label()]++
		total.Aborted += len(result.Victims)
	}
	return total
}

func failure(code plain.Code) plain.Result { return plain.Result{Outcome: plain.Failed, Code: code} }

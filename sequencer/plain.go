package sequencer

import (
	"slices"
	"strings"

	"github.com/leasekeeper/lkactor/clientactor"
	"github.com/leasekeeper/lkactor/lockactor"
	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/internal/repeat"
)

// Do runs one operation of a plain log and stores its result (O). It does not validate op; see
// [lease.Operation].
func (m *Machine) Do(op *lease.Operation, result *lease.Result) {
	now := m.now
	if !op.Untimed {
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
	switch op.Kind {
	case lease.Invalid:
		return failure(op.Code)
	case lease.Acquire:
		return m.doAcquire(op)
	case lease.Renew:
		return m.doChange(op, lockactor.Command{Op: lockactor.Renew, Deadline: m.now.Add(op.TTL)})
	case lease.Release:
		return m.doChange(op, lockactor.Command{Op: lockactor.Release, Cause: lease.CauseReleased})
	case lease.Inspect:
		return m.inspect(op.Lock)
	case lease.Status:
		return m.status(op.Client)
	case lease.Write:
		write := lockactor.Command{Op: lockactor.Write, Key: op.Key, Value: op.Value, Token: op.Token}
		if !m.askLock(m.ensureLock(op.Lock), write).OK {
			return failure(lease.StaleToken)
		}
		return lease.Result{Outcome: lease.Written}
	case lease.Read:
		value, _ := m.storedValue(op.Lock, op.Key)
		return lease.Result{Outcome: lease.Value, Value: value}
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
		return failure(lease.ClientBusy)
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
	result.Victims = victims
	return result
}

// doChange forwards a renew or release to its lock (L2 to L5).
func (m *Machine) doChange(op *lease.Operation, cmd lockactor.Command) lease.Result {
	c := m.clients.get(op.Client)
	if c == nil {
		return failure(lease.NotHolder)
	}
	reply := m.changeLease(c, op.Lock, cmd)
	if !reply.OK {
		return failure(lease.NotHolder)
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

func (m *Machine) inspect(lock string) lease.Result {
	l := m.peekLock(lock)
	return lease.Result{
		Outcome: lease.Inspected,
		Leases:  slices.Collect(l.Holders()),
		Queue:   slices.AppendSeq(make([]lease.Lease, 0, l.NumWaiters()), l.Waiters()),
	}
}

func (m *Machine) status(client string) lease.Result {
	result := lease.Result{Outcome: lease.Reported}
	c := m.clients.get(client)
	if c == nil {
		return result // C3
	}
	result.Age, result.Leases = c.id.Age, c.Leases()
	if lock := c.Waiting(); lock != "" {
		result.Queue = []lease.Lease{{Lock: lock, Client: c.id}}
	}
	return result
}

// storedValue returns the last accepted value for a key and reports whether there is one (F2).
func (m *Machine) storedValue(lock, key string) (string, bool) {
	_, values := m.peekLock(lock).Store()
	value, ok := values[key]
	return value, ok
}

// repeat runs a template and tallies the results (R).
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

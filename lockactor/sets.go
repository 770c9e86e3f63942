package lockactor

import (
	"container/heap"
	"errors"
	"fmt"

	"github.com/leasekeeper/lkactor/lockactor/lease"
)

// This file implements a lock's part in granting a set (see [lease.Claim], N15). The queue stops at
// a set, because only the sequencer can ask whether the set's other locks are free. A set that
// could be granted this lock is said to have its turn.

// turn returns the set that is first in the queue and compatible, or nil.
func (l *Lock) turn() *node {
	if n := l.queue.First(); n != nil && n.InSet() && l.compatible(&n.Options) {
		return n
	}
	return nil
}

func (l *Lock) grantTurn(c *GrantTurn, r *Response) error {
	if l.turn() == nil {
		return fmt.Errorf("lockactor: no set has its turn at lock %q", l.name)
	}
	l.grantFirst(c.Now, r)
	l.advance(c.Now, r)
	return nil
}

func (l *Lock) start(c *Start, r *Response) error {
	n := l.find(c.Client, 0)
	if n == nil || !n.Granted() || n.Revoked {
		return errors.New("lockactor: Start.Client must have a lease that is not revoked")
	}
	if err := CheckOptions(&lease.Options{Mode: n.Mode, TTL: c.TTL, MinHold: c.MinHold}); err != nil {
		return fmt.Errorf("lockactor: %w", err)
	}
	if c.MinHold != 0 {
		n.MinHold = c.Now.Add(c.MinHold).Sub(n.Since) // a lease counts it from its grant
	}
	if c.TTL != 0 {
		n.TTL = c.TTL
		n.Deadline = c.Now.Add(c.TTL)
		heap.Fix(&l.deadlines, int(n.heapIndex))
		r.emit(lease.EventRenewed, 0, c.Now, &n.Entry)
	}
	return nil
}

package machine

import (
	"cmp"
	"strings"

	"github.com/google/btree"

	"github.com/leasekeeper/lkactor/lockactor/lease"
)

// waits records when the job of each queued request began to wait, which may be before it joined
// its current queue (N15). Only queries and metrics depend on it, so the locks know nothing of it.
type waits struct {
	starts deadlines // by client index
	// backdated has the waits that began before their request. Only these can be longer than the
	// wait at the head of their queue.
	backdated *btree.BTreeG[wait]
}

type wait struct {
	lock  string
	start lease.Instant
	age   lease.Age
}

func newWaits() waits {
	const degree = 16
	less := func(a, b wait) bool {
		return cmp.Or(strings.Compare(a.lock, b.lock), cmp.Compare(a.start, b.start), cmp.Compare(a.age, b.age)) < 0
	}
	return waits{backdated: btree.NewG(degree, less)}
}

// track starts or ends a wait if e does.
func (w *waits) track(e *lease.Event) {
	switch {
	case e.Type == lease.EventQueued:
		w.starts.set(e.Client.Index, e.Since)
	case e.Type == lease.EventWithdrawn, e.FromQueue:
		w.backdated.Delete(wait{e.Lock, w.start(e.Client), e.Client.Age})
		w.starts.set(e.Client.Index, lease.Never)
	}
}

// backdate moves the start of a new wait back, unless it has inherited an earlier one (N13).
func (w *waits) backdate(c *lease.ClientInfo, lock string, start lease.Instant) {
	if start < w.start(c) {
		w.starts.set(c.Index, start)
		w.backdated.ReplaceOrInsert(wait{lock, start, c.Age})
	}
}

// start returns when c, which must be queued, began to wait. The result may be negative.
func (w *waits) start(c *lease.ClientInfo) lease.Instant { return w.starts.byIndex[c.Index].at }

// earliestStart returns when the longest wait in the queue with the given head began.
func (w *waits) earliestStart(head *lease.Entry) lease.Instant {
	start := head.Since
	w.backdated.AscendGreaterOrEqual(wait{lock: head.Lock, start: lease.MinInstant}, func(first wait) bool {
		if first.lock == head.Lock {
			start = min(start, first.start)
		}
		return false
	})
	return start
}

// OldestWait returns when the longest current wait of a session began (N15), or [lease.Never]. It
// takes amortized logarithmic time.
func (m *Machine) OldestWait() lease.Instant { return m.waits.starts.next() }

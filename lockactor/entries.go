package lockactor

import (
	"container/heap"
	"math"
	"math/bits"

	"github.com/leasekeeper/lkactor/lockactor/lease"
)

// An entry is a lease or request in one of a lock's lists. Its Ref is the entry's own address.
type entry struct {
	lease.Lease
	prev, next *entry
	number     int32 // see list.position; differences are correct even if it wraps
	heapIndex  int32 // in Lock.deadlines
}

// newEntry returns an entry that is not in any list. Only its Ref is set.
func (l *Lock) newEntry() *entry {
	e := l.spare
	if e == nil {
		e = new(entry)
	}
	l.spare, e.Ref = nil, e
	return e
}

// add appends e to the holders or the queue.
func (l *Lock) add(e *entry) {
	if !e.Granted() {
		l.queue.push(e)
		return
	}
	l.holders.push(e)
	heap.Push(&l.deadlines, e)
	if e.Limit != 0 {
		l.slots.add(e.Slot)
	}
}

// remove undoes add and clears e for reuse.
func (l *Lock) remove(e *entry) {
	if e.Granted() {
		l.holders.remove(e)
		heap.Remove(&l.deadlines, int(e.heapIndex))
		if e.Limit != 0 {
			l.slots.remove(e.Slot)
		}
	} else {
		l.queue.remove(e)
	}
	*e, l.spare = entry{}, e
}

// find returns the entry that c refers to, or nil.
func (l *Lock) find(c *Command) *entry {
	e, ok := c.Ref.(*entry)
	if !ok || e.Lock != l.name || e.Client != c.Client || c.Token != 0 && c.Token != e.Token {
		return nil
	}
	return e
}

// A list is a doubly linked list of entries.
type list struct {
	first, last *entry
	len         int32
	hasGaps     bool // an entry was removed from the middle since the last renumbering
}

func (l *list) push(e *entry) {
	e.prev, e.next, e.number = l.last, nil, 0
	if l.last != nil {
		l.last.next, e.number = e, l.last.number+1
	} else {
		l.first = e
	}
	l.last = e
	l.len++
}

func (l *list) remove(e *entry) {
	l.hasGaps = l.hasGaps || e.prev != nil && e.next != nil
	if e.prev != nil {
		e.prev.next = e.next
	} else {
		l.first = e.next
	}
	if e.next != nil {
		e.next.prev = e.prev
	} else {
		l.last = e.prev
	}
	l.len--
}

// position returns the position of e, starting at 1. Every poll of every waiter calls it, so it
// must be fast. The entries are numbered consecutively, which makes the position a subtraction. The
// list is walked only to renumber it after a removal from the middle.
func (l *list) position(e *entry) int {
	if e == l.last {
		return int(l.len)
	}
	if l.hasGaps {
		for x := l.first.next; x != nil; x = x.next {
			x.number = x.prev.number + 1
		}
		l.hasGaps = false
	}
	return int(e.number-l.first.number) + 1
}

func (l *list) all(yield func(lease.Lease) bool) {
	for e := l.first; e != nil; e = e.next {
		if !yield(e.Lease) {
			return
		}
	}
}

// A deadlineHeap orders leases by deadline and then by token. It implements heap.Interface.
type deadlineHeap []*entry

func (h deadlineHeap) Len() int { return len(h) }

func (h deadlineHeap) Less(i, j int) bool {
	a, b := h[i], h[j]
	return a.Deadline < b.Deadline || a.Deadline == b.Deadline && a.Token < b.Token
}

func (h deadlineHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].heapIndex, h[j].heapIndex = int32(i), int32(j)
}

func (h *deadlineHeap) Push(x any) {
	e := x.(*entry)
	e.heapIndex = int32(len(*h))
	*h = append(*h, e)
}

func (h *deadlineHeap) Pop() any {
	last := len(*h) - 1
	e := (*h)[last]
	(*h)[last] = nil
	if *h = (*h)[:last]; cap(*h) > 4*(last+1) {
		*h = append(deadlineHeap(nil), *h...) // release the memory of earlier holders
	}
	return e
}

// A slotSet is a bit set of semaphore slots.
type slotSet []uint64

func (s slotSet) lowestFree() uint32 {
	for i, word := range s {
		if word != math.MaxUint64 {
			return uint32(64*i + bits.TrailingZeros64(^word))
		}
	}
	return uint32(64 * len(s))
}

func (s slotSet) has(slot uint32) bool {
	return int(slot/64) < len(s) && s[slot/64]&(1<<(slot%64)) != 0
}

func (s *slotSet) add(slot uint32) {
	for int(slot/64) >= len(*s) {
		*s = append(*s, 0)
	}
	(*s)[slot/64] |= 1 << (slot % 64)
}

func (s slotSet) remove(slot uint32) { s[slot/64] &^= 1 << (slot % 64) }

package lockactor

import (
	"container/heap"
	"math"
	"math/bits"

	"github.com/leasekeeper/lkactor/lockactor/lease"
)

// maxScan is the number of entries up to which a lock finds clients by linear search.
const maxScan = 8

// An entry is a lease or request in one of a lock's two lists.
type entry struct {
	lease.Lease
	prev, next *entry
	number     int // see list.position
	heapIndex  int // in Lock.deadlines
}

// add appends e to the holders or the queue and indexes it.
func (l *Lock) add(e *entry) {
	if e.Granted() {
		l.holders.push(e)
		heap.Push(&l.deadlines, e)
		if e.Limit != 0 {
			l.slots.add(e.Slot)
		}
	} else {
		l.queue.push(e)
	}
	if l.byClient != nil {
		l.byClient[e.Client] = e
	} else if l.holders.len+l.queue.len > maxScan {
		l.byClient = make(map[*lease.Client]*entry)
		for _, first := range []*entry{l.holders.first, l.queue.first} {
			for e := first; e != nil; e = e.next {
				l.byClient[e.Client] = e
			}
		}
	}
}

// remove undoes add.
func (l *Lock) remove(e *entry) {
	if e.Granted() {
		l.holders.remove(e)
		heap.Remove(&l.deadlines, e.heapIndex)
		if e.Limit != 0 {
			l.slots.remove(e.Slot)
		}
	} else {
		l.queue.remove(e)
	}
	if l.byClient != nil {
		delete(l.byClient, e.Client)
		if len(l.byClient) == 0 {
			l.byClient, l.deadlines, l.slots = nil, nil, nil // keep idle locks small
		}
	}
}

// find returns the client's entry, or nil. A nonzero token must match as well.
func (l *Lock) find(c *lease.Client, token lease.Token) *entry {
	var e *entry
	if l.byClient != nil {
		e = l.byClient[c]
	} else if e = l.holders.find(c); e == nil {
		e = l.queue.find(c)
	}
	if e == nil || token != 0 && token != e.Token {
		return nil
	}
	return e
}

// A list is a doubly linked list of entries.
type list struct {
	first, last *entry
	len         int32
	hasGaps     bool // an entry has left the middle since the entries were numbered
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

func (l *list) find(c *lease.Client) *entry {
	e := l.first
	for e != nil && e.Client != c {
		e = e.next
	}
	return e
}

// position returns the position of e, starting at 1. Every poll of every waiter needs it, so the
// entries are numbered consecutively, and the list is walked only to close gaps in the numbers.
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
	return e.number - l.first.number + 1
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
	h[i].heapIndex, h[j].heapIndex = i, j
}

func (h *deadlineHeap) Push(x any) {
	e := x.(*entry)
	e.heapIndex = len(*h)
	*h = append(*h, e)
}

func (h *deadlineHeap) Pop() any {
	last := len(*h) - 1
	e := (*h)[last]
	(*h)[last] = nil
	*h = (*h)[:last]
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

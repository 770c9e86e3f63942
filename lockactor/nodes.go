package lockactor

import (
	"container/heap"
	"math"
	"math/bits"
	"slices"

	"github.com/leasekeeper/lkactor/lockactor/lease"
)

// A node is a lease or request in one of a lock's lists.
type node struct {
	lease.Entry
	prev, next *node
	number     int32 // see list.position; differences are correct even if it wraps
	heapIndex  int32 // in Lock.deadlines
}

// newNode returns the node for a client's new lease or request. The caller must add it to the
// queue or the holders.
func (l *Lock) newNode(x lease.Entry) *node {
	e := l.spare
	if e == nil {
		e = new(node)
	}
	l.spare = nil
	e.Entry = x
	l.byClient.Add(x.Client, e)
	return e
}

func (l *Lock) addHolder(e *node) {
	l.holders.push(e)
	heap.Push(&l.deadlines, e)
	if e.Limit != 0 {
		l.slots.add(e.Slot)
	}
}

// remove deletes a lease or request, and keeps its node for reuse.
func (l *Lock) remove(e *node) {
	if e.Granted() {
		l.holders.remove(e)
		heap.Remove(&l.deadlines, int(e.heapIndex))
		if e.Limit != 0 {
			l.slots.remove(e.Slot)
		}
	} else {
		l.queue.remove(e)
	}
	l.byClient.Delete(e.Client)
	*e = node{}
	l.spare = e
}

// find returns the node of a client, or nil. If token is not zero, the node must have that token.
func (l *Lock) find(client *lease.ClientInfo, token lease.Token) *node {
	found := l.byClient.Get(client)
	if found == nil {
		return nil
	}
	e := *found
	if token != 0 && token != e.Token {
		return nil
	}
	return e
}

// A list is a doubly linked list of nodes.
type list struct {
	first, last *node
	len         int32
	hasGaps     bool // a node was removed from the middle since the last renumbering
}

func (l *list) push(e *node) {
	e.prev = l.last
	e.next = nil
	if l.last != nil {
		e.number = l.last.number + 1
		l.last.next = e
	} else {
		e.number = 0
		l.first = e
	}
	l.last = e
	l.len++
}

func (l *list) remove(e *node) {
	if e.prev != nil && e.next != nil {
		l.hasGaps = true
	}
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
// must be fast. The nodes are numbered consecutively, which makes the position a subtraction. The
// list is walked only to renumber it after a removal from the middle.
func (l *list) position(e *node) int {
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

// appendTo appends copies of the first limit nodes to leases, and returns the result.
func (l *list) appendTo(leases []lease.Entry, limit int) []lease.Entry {
	n := min(max(limit, 0), int(l.len))
	leases = slices.Grow(leases, n)
	e := l.first
	for range n {
		leases = append(leases, e.Entry)
		e = e.next
	}
	return leases
}

// A deadlineHeap orders leases by deadline and then by token. It implements heap.Interface.
type deadlineHeap []*node

func (h deadlineHeap) Len() int { return len(h) }

func (h deadlineHeap) Less(i, j int) bool {
	if h[i].Deadline != h[j].Deadline {
		return h[i].Deadline < h[j].Deadline
	}
	return h[i].Token < h[j].Token
}

func (h deadlineHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].heapIndex = int32(i)
	h[j].heapIndex = int32(j)
}

func (h *deadlineHeap) Push(x any) {
	e := x.(*node)
	e.heapIndex = int32(len(*h))
	*h = append(*h, e)
}

func (h *deadlineHeap) Pop() any {
	last := len(*h) - 1
	e := (*h)[last]
	(*h)[last] = nil
	*h = (*h)[:last]
	if cap(*h) > 4*(last+1) {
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

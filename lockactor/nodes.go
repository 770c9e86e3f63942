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
	prev, next               *node
	prevVersion, nextVersion *node // see skipIndex
	number                   int64 // increases along the list; see list.position
	heapIndex                int32 // in Lock.deadlines
}

// newNode returns the node for a client's new lease or request. The caller must add it to the
// queue or the holders.
func (l *Lock) newNode(entry lease.Entry) *node {
	n := l.spare
	if n == nil {
		n = new(node)
	}
	l.spare = nil
	n.Entry = entry
	l.byClient.Add(entry.Client, n)
	return n
}

func (l *Lock) enqueue(n *node) {
	l.queue.push(n)
	l.skips.add(n)
}

func (l *Lock) dequeue(n *node) {
	l.queue.remove(n)
	l.skips.remove(n)
}

func (l *Lock) addHolder(n *node) {
	l.holders.push(n)
	heap.Push(&l.deadlines, n)
	if n.Limit != 0 {
		l.slots.add(n.Slot)
	}
}

// remove deletes a lease or request, and keeps its node for reuse.
func (l *Lock) remove(n *node) {
	if n.Granted() {
		l.holders.remove(n)
		heap.Remove(&l.deadlines, int(n.heapIndex))
		if n.Limit != 0 {
			l.slots.remove(n.Slot)
		}
	} else {
		l.dequeue(n)
	}
	l.byClient.Delete(n.Client)
	*n = node{}
	l.spare = n
}

// find returns the node of a client, or nil. If token is not zero, the node must have that token.
func (l *Lock) find(client *lease.ClientInfo, token lease.Token) *node {
	found := l.byClient.Get(client)
	if found == nil {
		return nil
	}
	n := *found
	if token != 0 && token != n.Token {
		return nil
	}
	return n
}

// A list is a doubly linked list of nodes.
type list struct {
	first, last *node
	len         int32
	hasGaps     bool // a node was removed from the middle since the last renumbering
}

func (l *list) push(n *node) {
	n.prev = l.last
	n.next = nil
	if l.last != nil {
		n.number = l.last.number + 1
		l.last.next = n
	} else {
		n.number = 0
		l.first = n
	}
	l.last = n
	l.len++
}

// displace adds n at the position of old, and moves old to the end, where its removal leaves no
// gap.
func (l *list) displace(old, n *node) {
	n.prev = old.prev
	n.next = old.next
	n.number = old.number
	if n.prev != nil {
		n.prev.next = n
	} else {
		l.first = n
	}
	if n.next != nil {
		n.next.prev = n
	} else {
		l.last = n
	}
	l.push(old)
}

func (l *list) remove(n *node) {
	if n.prev != nil && n.next != nil {
		l.hasGaps = true
	}
	if n.prev != nil {
		n.prev.next = n.next
	} else {
		l.first = n.next
	}
	if n.next != nil {
		n.next.prev = n.prev
	} else {
		l.last = n.prev
	}
	l.len--
}

// position returns the position of n, starting at 1. Every poll of every waiter calls it, so it
// must be fast. The nodes are numbered consecutively, which makes the position a subtraction. The
// list is walked only to renumber it after a removal from the middle.
func (l *list) position(n *node) int {
	if n == l.last {
		return int(l.len)
	}
	if l.hasGaps {
		for other := l.first.next; other != nil; other = other.next {
			other.number = other.prev.number + 1
		}
		l.hasGaps = false
	}
	return int(n.number-l.first.number) + 1
}

// appendTo appends copies of the first limit entries of the list, and returns the result.
func (l *list) appendTo(entries []lease.Entry, limit int) []lease.Entry {
	count := min(max(limit, 0), int(l.len))
	entries = slices.Grow(entries, count)
	n := l.first
	for range count {
		entries = append(entries, n.Entry)
		n = n.next
	}
	return entries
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
	n := x.(*node)
	n.heapIndex = int32(len(*h))
	*h = append(*h, n)
}

func (h *deadlineHeap) Pop() any {
	last := len(*h) - 1
	n := (*h)[last]
	(*h)[last] = nil
	*h = (*h)[:last]
	if cap(*h) > 4*(last+1) {
		*h = append(deadlineHeap(nil), *h...) // release the memory of earlier holders
	}
	return n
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
	if int(slot/64) >= len(s) {
		return false
	}
	return s[slot/64]&(1<<(slot%64)) != 0
}

func (s *slotSet) add(slot uint32) {
	for int(slot/64) >= len(*s) {
		*s = append(*s, 0)
	}
	(*s)[slot/64] |= 1 << (slot % 64)
}

func (s slotSet) remove(slot uint32) { s[slot/64] &^= 1 << (slot % 64) }

package deadlock

import (
	"math"

	"github.com/leasekeeper/lkactor/lockactor/lease"
)

const (
	// unlimited is the limit of a shared request that sets none.
	unlimited = math.MaxUint32
	// minLeaves is the smallest number of leaves in a queue's tree.
	minLeaves = 8
)

// limitOf returns the number of holders that keep a request waiting (L1, N11).
func limitOf(o *lease.Options) uint32 {
	switch {
	case o.Mode != lease.Shared:
		return 1
	case o.Limit == 0:
		return unlimited
	}
	return o.Limit
}

// A queue lists the waiters of a lock, and finds the lowest limit ahead of a waiter without walking
// that list. Every method takes amortized logarithmic time. The zero value is empty.
type queue struct {
	first, last *clientNode
	len         int

	// limits is a segment tree. Its second half has the leaves, which are the waiters' limits in
	// queue order, with gaps where waiters have left. Any other element i is the
	// minimum of elements 2i and 2i+1.
	limits   []uint32
	nextLeaf int // the index in limits for the next waiter
}

func (q *queue) push(c *clientNode) {
	if q.nextLeaf == len(q.limits) {
		q.rebuild()
	}
	q.addLeaf(c)
	c.ahead = q.last
	if q.last != nil {
		q.last.behind = c
	} else {
		q.first = c
	}
	q.last = c
	q.len++
}

// displace adds c at the position of old, and moves old to the end until it is withdrawn.
func (q *queue) displace(old, c *clientNode) {
	c.leaf = old.leaf
	q.setLeaf(c.leaf, c.limit)
	c.ahead = old.ahead
	c.behind = old.behind
	if c.ahead != nil {
		c.ahead.behind = c
	} else {
		q.first = c
	}
	if c.behind != nil {
		c.behind.ahead = c
	} else {
		q.last = c
	}
	old.behind = nil
	q.push(old)
}

func (q *queue) remove(c *clientNode) {
	if c.ahead != nil {
		c.ahead.behind = c.behind
	} else {
		q.first = c.behind
	}
	if c.behind != nil {
		c.behind.ahead = c.ahead
	} else {
		q.last = c.ahead
	}
	c.ahead = nil
	c.behind = nil
	q.len--

	q.setLeaf(c.leaf, unlimited)
	if len(q.limits)/2 > max(8*q.len, minLeaves) {
		q.rebuild() // releases the memory of a queue that was longer
	}
}

// lowestLimit returns the lowest limit among the request of c and those ahead of it.
func (q *queue) lowestLimit(c *clientNode) uint32 {
	lowest := uint32(unlimited)
	for lo, hi := len(q.limits)/2, c.leaf+1; lo < hi; lo, hi = lo/2, hi/2 {
		if lo%2 == 1 {
			lowest = min(lowest, q.limits[lo])
			lo++
		}
		if hi%2 == 1 {
			lowest = min(lowest, q.limits[hi-1])
		}
	}
	return lowest
}

// rebuild closes the gaps between the leaves, and makes room for as many waiters again.
func (q *queue) rebuild() {
	leaves := max(2*q.len, minLeaves)
	if len(q.limits) != 2*leaves {
		q.limits = make([]uint32, 2*leaves)
	}
	for i := range q.limits {
		q.limits[i] = unlimited
	}
	q.nextLeaf = leaves
	for c := q.first; c != nil; c = c.behind {
		q.addLeaf(c)
	}
}

func (q *queue) addLeaf(c *clientNode) {
	c.leaf = q.nextLeaf
	q.nextLeaf++
	q.setLeaf(c.leaf, c.limit)
}

func (q *queue) setLeaf(leaf int, limit uint32) {
	q.limits[leaf] = limit
	for i := leaf / 2; i > 0; i /= 2 {
		q.limits[i] = min(q.limits[2*i], q.limits[2*i+1])
	}
}

package machine

import "github.com/leasekeeper/lkactor/lockactor/lease"

// deadlines is a priority queue with one deadline for each index of a table. The zero value is
// empty.
//
// Most deadlines are postponed or canceled before they arrive. Neither change touches the heap. A
// heap entry may therefore be earlier than the real deadline, and is corrected when it reaches the
// top.
type deadlines struct {
	heap    []heapEntry
	byIndex []deadline
}

type heapEntry struct {
	at    lease.Instant
	index int
}

type deadline struct {
	at       lease.Instant
	position int // in the heap, or -1
}

// set sets the deadline of index. A deadline of [lease.Never] cancels it.
func (d *deadlines) set(index int, at lease.Instant) {
	for index >= len(d.byIndex) {
		d.byIndex = append(d.byIndex, deadline{at: lease.Never, position: -1})
	}
	previous := d.byIndex[index]
	d.byIndex[index].at = at
	if at >= previous.at {
		return
	}
	switch {
	case previous.position < 0:
		d.heap = append(d.heap, heapEntry{})
		d.up(len(d.heap)-1, heapEntry{at, index})
	case at < d.heap[previous.position].at:
		d.up(previous.position, heapEntry{at, index})
	}
}

// due reports whether a deadline is at or before now. It corrects the outdated heap entries that
// it finds at the top.
func (d *deadlines) due(now lease.Instant) bool {
	for len(d.heap) > 0 && d.heap[0].at <= now {
		top := d.heap[0]
		switch at := d.byIndex[top.index].at; at {
		case top.at:
			return true
		case lease.Never:
			d.pop()
		default:
			d.down(heapEntry{at, top.index})
		}
	}
	return false
}

// next returns the earliest deadline, or [lease.Never].
func (d *deadlines) next() lease.Instant {
	// Every deadline is due by Never, so this call corrects the top of the heap, and returns
	// false only if no deadline is left.
	if !d.due(lease.Never) {
		return lease.Never
	}
	return d.heap[0].at
}

// earliest returns the indexes with the n earliest deadlines, in order.
func (d *deadlines) earliest(n int) []int {
	var popped []heapEntry
	for len(popped) < n && d.next() != lease.Never {
		popped = append(popped, d.heap[0])
		d.pop()
	}

	// A heap reveals its order only by popping, so put the deadlines back.
	indexes := make([]int, len(popped))
	for i, e := range popped {
		d.set(e.index, e.at)
		indexes[i] = e.index
	}
	return indexes
}

// pop cancels the deadline that due has just found, and returns its index.
func (d *deadlines) pop() int {
	index := d.heap[0].index
	last := d.heap[len(d.heap)-1]
	d.heap = d.heap[:len(d.heap)-1]
	if len(d.heap) > 0 {
		d.down(last)
	}
	d.byIndex[index] = deadline{at: lease.Never, position: -1}
	return index
}

// up replaces the entry at position i with the earlier entry e.
func (d *deadlines) up(i int, e heapEntry) {
	for i > 0 {
		parent := (i - 1) / 2
		if e.at >= d.heap[parent].at {
			break
		}
		d.put(i, d.heap[parent])
		i = parent
	}
	d.put(i, e)
}

// down replaces the top entry with the later entry e.
func (d *deadlines) down(e heapEntry) {
	i := 0
	for child := 1; child < len(d.heap); child = 2*i + 1 {
		if child+1 < len(d.heap) && d.heap[child+1].at < d.heap[child].at {
			child++
		}
		if e.at <= d.heap[child].at {
			break
		}
		d.put(i, d.heap[child])
		i = child
	}
	d.put(i, e)
}

func (d *deadlines) put(i int, e heapEntry) {
	d.heap[i] = e
	d.byIndex[e.index].position = i
}

// Package queue is the part of the engine that keeps a queue ordered by arrival number. Most
// requests join its end, but a set takes its place by the number that it got when it first arrived,
// which may be in the middle (N15). The package is plumbing, with no compatibility promise.
package queue

// A Queue is a doubly linked list in the order of its elements' numbers. The zero value is empty. A
// Queue is not safe for concurrent use.
//
// Adding at either end and removing take constant time, unless the queue has an index. It builds
// that when a method first needs it, and drops it when it is empty. Every method then takes
// logarithmic time. Most queues, and nearly all those of replayed logs, never pay for an index.
type Queue[T any] struct {
	first, last *Element[T]
	len         int
	index       *tree[T] // nil until it is needed
}

// An Element links a value into a [Queue]. It is meant to be a field of that value, which saves an
// allocation. It must not be copied while it is in a queue.
type Element[T any] struct {
	value      T
	prev, next *Element[T]
	number     uint64
	limit      uint32
}

// Number returns the number with which e was inserted.
func (e *Element[T]) Number() uint64 { return e.number }

// Limit returns the limit with which e was inserted.
func (e *Element[T]) Limit() uint32 { return e.limit }

// Ahead returns the value directly ahead of e, or the zero value if e is first.
func (e *Element[T]) Ahead() T { return e.prev.valueOrZero() }

// Behind returns the value directly behind e, or the zero value if e is last.
func (e *Element[T]) Behind() T { return e.next.valueOrZero() }

func (e *Element[T]) valueOrZero() (value T) {
	if e != nil {
		value = e.value
	}
	return value
}

// Len returns the number of elements.
func (q *Queue[T]) Len() int { return q.len }

// First returns the value with the lowest number, or the zero value if the queue is empty.
func (q *Queue[T]) First() T { return q.first.valueOrZero() }

// NextNumber returns a positive number that is higher than all those in the queue.
func (q *Queue[T]) NextNumber() uint64 {
	if q.last == nil {
		return 1
	}
	return q.last.number + 1
}

// Has reports whether an element has the given number.
func (q *Queue[T]) Has(number uint64) bool {
	if q.len == 0 || number < q.first.number || number > q.last.number {
		return false
	}
	return q.upTo(number).last.number == number
}

// Insert adds e for value. No other element may have that number. The limit matters only to
// [Queue.LowestLimit].
func (q *Queue[T]) Insert(e *Element[T], value T, number uint64, limit uint32) {
	*e = Element[T]{value: value, number: number, limit: limit}
	switch {
	case q.len == 0 || number > q.last.number:
		e.prev = q.last
	case number < q.first.number:
		e.next = q.first
	default:
		e.prev = q.upTo(number).last
		e.next = e.prev.next
	}
	q.link(e.prev, e)
	q.link(e, e.next)
	q.len++
	if q.index != nil {
		q.index = q.index.insert(e)
	}
}

// Remove removes e, which must be in the queue.
func (q *Queue[T]) Remove(e *Element[T]) {
	q.link(e.prev, e.next)
	q.len--
	if q.index != nil {
		q.index = q.index.remove(e)
	}
	*e = Element[T]{}
}

// link makes two elements neighbors. A nil element stands for that end of the queue.
func (q *Queue[T]) link(prev, next *Element[T]) {
	if prev != nil {
		prev.next = next
	} else {
		q.first = next
	}
	if next != nil {
		next.prev = prev
	} else {
		q.last = prev
	}
}

// Position returns the position of e, starting at 1.
func (q *Queue[T]) Position(e *Element[T]) int {
	switch e {
	case q.first:
		return 1
	case q.last:
		return q.len
	}
	return q.upTo(e.number).len
}

// LowestLimit returns the lowest limit among e and the elements ahead of it.
func (q *Queue[T]) LowestLimit(e *Element[T]) uint32 {
	if e == q.first {
		return e.limit
	}
	return q.upTo(e.number).lowestLimit
}

// upTo describes the elements whose numbers do not exceed number. There must be at least one.
func (q *Queue[T]) upTo(number uint64) span[T] {
	if q.index == nil {
		for e := q.first; e != nil; e = e.next {
			q.index = q.index.insert(e)
		}
	}
	return q.index.upTo(number)
}

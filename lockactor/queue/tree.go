package queue

import (
	"math"
	"math/bits"
)

// A tree is the index of a queue: a binary radix tree over the numbers, whose leaves are the
// elements. Each inner node splits its numbers at the highest bit in which they differ.
//
//	   bit 2
//	 ┌───┴────┐
//	001     bit 1
//	      ┌───┴───┐
//	     100     110
//
// The shape depends only on the numbers, and the depth is at most their length in bits. So unlike a
// balanced tree, it needs no rotations. Package btree is no substitute, because it keeps no totals
// for its subtrees. A nil tree is empty.
type tree[T any] struct {
	span[T]
	children [2]*tree[T] // both nil in a leaf
	bit      int         // at which the children differ, or -1 in a leaf
}

// A span describes consecutive elements of a queue.
type span[T any] struct {
	last        *Element[T]
	len         int
	lowestLimit uint32
}

// join returns the span of s followed by next.
func (s span[T]) join(next span[T]) span[T] {
	return span[T]{last: next.last, len: s.len + next.len, lowestLimit: min(s.lowestLimit, next.lowestLimit)}
}

func newLeaf[T any](e *Element[T]) *tree[T] {
	return &tree[T]{last: e, len: 1, lowestLimit: e.limit, bit: -1}
}

// side returns the index of the child to which e belongs.
func (t *tree[T]) side(e *Element[T]) uint64 { return e.number >> t.bit & 1 }

// insert adds e, and returns the new root.
func (t *tree[T]) insert(e *Element[T]) *tree[T] {
	if t == nil {
		return newLeaf(e)
	}
	differsAt := bits.Len64(e.number^t.last.number) - 1
	if differsAt > t.bit {
		// e lies outside the range of t, so they become siblings.
		t = &tree[T]{children: [2]*tree[T]{t, t}, bit: differsAt}
		t.children[t.side(e)] = newLeaf(e)
	} else {
		side := t.side(e)
		t.children[side] = t.children[side].insert(e)
	}
	t.span = t.children[0].join(t.children[1].span)
	return t
}

// remove removes e, and returns the new root.
func (t *tree[T]) remove(e *Element[T]) *tree[T] {
	if t.len == 1 {
		return nil
	}
	side := t.side(e)
	t.children[side] = t.children[side].remove(e)
	if t.children[side] == nil {
		return t.children[1-side]
	}
	t.span = t.children[0].join(t.children[1].span)
	return t
}

// upTo returns the span of the elements whose numbers do not exceed number.
func (t *tree[T]) upTo(number uint64) span[T] {
	s := span[T]{lowestLimit: math.MaxUint32}
	for t != nil && t.last.number > number {
		left := t.children[0]
		if left != nil && left.last.number <= number {
			s = s.join(left.span)
			t = t.children[1]
		} else {
			t = left
		}
	}
	if t != nil {
		s = s.join(t.span)
	}
	return s
}

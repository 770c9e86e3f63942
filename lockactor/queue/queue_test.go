package queue

import (
	"cmp"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
)

type item struct{ Element[*item] }

func TestQueueMatchesASortedSlice(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	var q Queue[*item]
	var want []*item
	for step := range 6000 {
		inserts := []int{70, 25}[step/300%2] // the queue grows and empties in turn
		if len(want) > 0 && random.IntN(100) >= inserts {
			i := random.IntN(len(want))
			q.Remove(&want[i].Element)
			want = slices.Delete(want, i, i+1)
		} else {
			number := 1 + random.Uint64N(1<<(1+random.IntN(63)))
			i, found := slices.BinarySearchFunc(want, number, func(x *item, n uint64) int { return cmp.Compare(x.number, n) })
			if q.Has(number) != found {
				t.Fatalf("step %d: Has(%d) = %v", step, number, !found)
			}
			if found {
				continue
			}
			x := new(item)
			q.Insert(&x.Element, x, number, 1+random.Uint32N(1000))
			want = slices.Insert(want, i, x)
		}

		lowest := uint32(math.MaxUint32)
		var ahead *item
		got := q.First()
		for i, x := range want {
			lowest = min(lowest, x.Limit())
			if got != x || x.Ahead() != ahead || q.Position(&x.Element) != i+1 || q.LowestLimit(&x.Element) != lowest {
				t.Fatalf("step %d: the element at position %d is wrong", step, i+1)
			}
			ahead = x
			got = x.Behind()
		}
		if got != nil || q.Len() != len(want) {
			t.Fatalf("step %d: the queue has %d elements, want %d", step, q.Len(), len(want))
		}
	}
}

func TestIndexExistsOnlyWhileItIsNeeded(t *testing.T) {
	var q Queue[*item]
	items := make([]item, 1024)
	for i := range items {
		q.Insert(&items[i].Element, &items[i], q.NextNumber(), 0)
		q.Position(&items[i].Element)
	}
	if q.index != nil {
		t.Error("a queue that only grew at its end has an index")
	}
	q.Position(&items[1].Element)
	if got := depth(q.index); got == 0 || got > 12 {
		t.Errorf("the index of %d elements has depth %d", q.Len(), got)
	}
	for i := range items {
		q.Remove(&items[i].Element)
	}
	if q != (Queue[*item]{}) {
		t.Errorf("an empty queue is %+v", q)
	}
}

func depth(t *tree[*item]) int {
	if t == nil {
		return 0
	}
	return 1 + max(depth(t.children[0]), depth(t.children[1]))
}

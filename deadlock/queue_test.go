package deadlock

import (
	"math/rand/v2"
	"slices"
	"testing"
)

func TestLowestLimitMatchesAWalkOfTheQueue(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	var q queue
	var waiters []*clientNode
	for step := range 5000 {
		pushes := []int{70, 30}[step/500%2] // the queue grows and shrinks in turn
		if len(waiters) == 0 || random.IntN(100) < pushes {
			c := &clientNode{limit: 1 + random.Uint32N(1000)}
			if len(waiters) > 0 && random.IntN(4) == 0 {
				i := random.IntN(len(waiters))
				q.displace(waiters[i], c)
				waiters = append(waiters, waiters[i])
				waiters[i] = c
			} else {
				q.push(c)
				waiters = append(waiters, c)
			}
		} else {
			i := random.IntN(len(waiters))
			q.remove(waiters[i])
			waiters = slices.Delete(waiters, i, i+1)
		}

		want := uint32(unlimited)
		for i, c := range waiters {
			want = min(want, c.limit)
			if got := q.lowestLimit(c); got != want {
				t.Fatalf("step %d: the lowest limit at position %d is %d, want %d", step, i+1, got, want)
			}
		}
		if len(q.limits) > 2*max(8*len(waiters), minLeaves) {
			t.Fatalf("step %d: the tree has %d elements for %d waiters", step, len(q.limits), len(waiters))
		}
	}
}

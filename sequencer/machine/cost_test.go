package machine

import (
	"fmt"
	"testing"

	"github.com/leasekeeper/lkactor/deadlock"
	"github.com/leasekeeper/lkactor/lockactor/lease"
)

func acquire(client, lock string) lease.Operation {
	return lease.Operation{Kind: lease.Acquire, Client: client, Lock: lock, TTL: 60}
}

// A deadlock search examines only reachable edges, each a bounded number of times.
func TestS_CostOfARequest(t *testing.T) {
	name := func(kind string, i int) string { return fmt.Sprint(kind, i) }
	share := func(client, lock string) lease.Operation {
		op := acquire(client, lock)
		op.Mode = lease.Shared
		return op
	}
	for _, c := range []struct {
		text string
		// setup returns the operations that precede the request, for size n.
		setup    func(n int) []lease.Operation
		request  lease.Operation
		victims  func(n int) int
		maxEdges func(n int) int
	}{
		{
			"no client waits for the requester",
			func(n int) (ops []lease.Operation) {
				ops = append(ops, acquire("me", "K"))
				for i := range n {
					ops = append(ops, share(name("r", i), "L"))
				}
				return ops
			},
			acquire("me", "L"), func(int) int { return 0 }, func(int) int { return 0 },
		},
		{
			"the requester holds many locks that others wait for",
			func(n int) (ops []lease.Operation) {
				for i := range n {
					ops = append(ops, acquire("me", name("own", i)), acquire(name("w", i), name("own", i)))
				}
				return append(ops, acquire("idle", "L"))
			},
			acquire("me", "L"), func(int) int { return 0 }, func(int) int { return 1 },
		},
		{
			"many are ahead of the requester in the queue",
			func(n int) (ops []lease.Operation) {
				ops = append(ops, acquire("holder", "L"), acquire("me", "K"), acquire("other", "K"))
				for i := range n {
					ops = append(ops, acquire(name("w", i), name("own", i)), acquire(name("w", i), "L"))
				}
				return ops
			},
			acquire("me", "L"), func(int) int { return 0 }, func(int) int { return 1 },
		},
		{
			"the holder of the lock holds many that others wait for",
			func(n int) (ops []lease.Operation) {
				ops = append(ops, acquire("holder", "L"), acquire("me", "K"), acquire("other", "K"))
				for i := range n {
					ops = append(ops, acquire("holder", name("own", i)), acquire(name("w", i), name("own", i)))
				}
				return ops
			},
			acquire("me", "L"), func(int) int { return 0 }, func(int) int { return 1 },
		},
		{
			"a ring",
			func(n int) (ops []lease.Operation) {
				ops = append(ops, acquire("me", "L0"))
				for i := 1; i < n; i++ {
					ops = append(ops, acquire(name("c", i), name("L", i)))
				}
				for i := 1; i < n; i++ {
					ops = append(ops, acquire(name("c", i), name("L", i-1)))
				}
				return append(ops, acquire("last", "L"), acquire("last", name("L", n-1)))
			},
			acquire("me", "L"), func(int) int { return 1 }, func(n int) int { return 5 * n },
		},
		{
			"many younger clients are between the requester and the holder",
			func(n int) (ops []lease.Operation) {
				ops = append(ops, acquire("holder", "L"), acquire("me", "K"))
				for i := range n {
					ops = append(ops, acquire(name("w", i), name("own", i)), acquire(name("w", i), "L"))
				}
				return append(ops, acquire("holder", "K"))
			},
			acquire("me", "L"), func(n int) int { return n + 1 }, func(n int) int { return 5 * n },
		},
		{
			"many readers of whom one is on the cycle",
			func(n int) (ops []lease.Operation) {
				ops = append(ops, acquire("me", "K"))
				for i := range n {
					ops = append(ops, share(name("r", i), "L"), acquire(name("r", i), name("own", i)), acquire(name("w", i), name("own", i)))
				}
				return append(ops, acquire("r0", "K"))
			},
			acquire("me", "L"), func(int) int { return 1 }, func(n int) int { return 2 * n },
		},
	} {
		t.Run(c.text, func(t *testing.T) {
			for _, n := range []int{100, LargeSize} {
				victims, edges := edgesOf(t, c.setup(n), c.request)
				if victims != c.victims(n) || edges > c.maxEdges(n) {
					t.Errorf("size %d: %d victims, want %d; %d edges examined, want at most %d", n, victims, c.victims(n), edges, c.maxEdges(n))
				}
			}
		})
	}
}

// edgesOf returns the number of victims of a request, and the number of edges examined.
func edgesOf(t *testing.T, setup []lease.Operation, request lease.Operation) (victims, edges int) {
	m := NewPlain()
	var result lease.Result
	for _, op := range setup {
		if m.Do(&op, &result); result.Outcome == lease.Failed || len(result.Victims) > 0 {
			t.Fatalf("%+v: %+v", op, result)
		}
	}
	before := m.Stats().Visits
	if m.Do(&request, &result); result.Outcome == lease.Failed {
		t.Fatal(result.Code)
	}
	return len(result.Victims), int(m.Stats().Visits - before)
}

// If a writer repeatedly queues behind many readers, the readers are added to the graph only once.
func TestS_HoldersEnterTheGraphOnce(t *testing.T) {
	m := NewPlain()
	do := func(op lease.Operation) { m.Do(&op, new(lease.Result)) }
	for i := range 1000 {
		op := acquire(fmt.Sprint(i), "L")
		op.Mode = lease.Shared
		do(op)
	}
	sent := 0
	Record(m).OnRequest = func(request any) {
		if update, ok := request.(*deadlock.Update); ok {
			sent += len(update.Events)
		}
	}
	for range 100 {
		do(acquire("writer", "L"))
		do(lease.Operation{Kind: lease.Release, Client: "writer", Lock: "L"})
	}
	if sent != 1000+2*100 {
		t.Errorf("sent %d events to the graph, want one for each reader and two for each round", sent)
	}
}

func TestSteadyStateDoesNotAllocate(t *testing.T) {
	m, op, result := NewPlain(), acquire("a", "L"), new(lease.Result)
	allocs := testing.AllocsPerRun(100, func() {
		for _, op.Kind = range []lease.Kind{lease.Acquire, lease.Renew, lease.Release} {
			op.At++
			if m.Do(&op, result); result.Outcome == lease.Failed {
				t.Fatal(result.Code)
			}
		}
	})
	if allocs != 0 {
		t.Errorf("got %v allocations per cycle, want 0", allocs)
	}
}

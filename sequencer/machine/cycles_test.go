package machine_test

import (
	"fmt"
	"testing"

	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/machine"
	"github.com/leasekeeper/lkactor/sequencer/machine/machinetest"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// deadlockBehindQueues closes a cycle between two sessions, each of which is queued behind n
// younger ones. It returns the deadlock events, and the number of edges that the last acquire
// examined.
func deadlockBehindQueues(t *testing.T, n int) (f *machinetest.Fleet, deadlocks []*lease.Deadlock, visits uint64) {
	f = machinetest.NewFleet(t)
	f.Observe(machine.Observer{Event: func(e *lease.Event) {
		if e.Type == lease.EventDeadlock {
			deadlocks = append(deadlocks, e.Detail.Deadlock)
		}
	}})
	f.Acquire("older", "A")
	f.Acquire("younger", "B")
	for i := range n {
		f.Acquire(fmt.Sprint("a", i), "A")
		f.Acquire(fmt.Sprint("b", i), fmt.Sprint("own", i), "B")
	}
	f.Acquire("younger", "A")
	before := f.Stats().Visits
	f.Acquire("older", "B")
	return f, deadlocks, f.Stats().Visits - before
}

func TestN8_BystandersKeepTheirPositions(t *testing.T) {
	f, deadlocks, _ := deadlockBehindQueues(t, 2)
	describe := func(d *lease.Deadlock) string {
		text := fmt.Sprintf("%s of %d:", d.Victim.Name, d.Count)
		for _, w := range d.Through {
			text += fmt.Sprintf(" %s-%s-%s", w.Waiter.Name, w.Lock, w.Blocker.Name)
		}
		return text
	}
	machinetest.WantLines(t, deadlocks, describe, "younger of 2: younger-A-older older-B-younger")

	for lock, want := range map[string]uint32{"A": 3, "B": 4} {
		resp := f.Request(&pb.AcquireRequest{SessionId: "last in " + lock, Lock: lock})
		if resp.Position != want {
			t.Errorf("a new waiter for %s has position %d, want %d", lock, resp.Position, want)
		}
	}
}

func TestN8_SearchAndExplanationWalkNoQueue(t *testing.T) {
	_, _, want := deadlockBehindQueues(t, 0)
	_, deadlocks, got := deadlockBehindQueues(t, machine.LargeSize)
	if len(deadlocks) == 0 || deadlocks[0].Unexplained {
		t.Fatal("the deadlock was not explained")
	}
	if got != want {
		t.Errorf("examined %d edges with long queues, want %d as without them", got, want)
	}
}

// edgesOfAcquire returns the number of edges that an acquire examines, and the number of its
// victims.
func edgesOfAcquire(f *machinetest.Fleet, acquire func()) (edges, victims int) {
	f.Observe(machine.Observer{Event: func(e *lease.Event) {
		if e.Type == lease.EventDeadlock {
			victims++
		}
	}})
	before := f.Stats().Visits
	acquire()
	return int(f.Stats().Visits - before), victims
}

// In each case, session "me" holds lock L and then requests a slot of the pool.
func TestN11_CostOfARequest(t *testing.T) {
	fillPool := func(f *machinetest.Fleet, n int) {
		for i := range n {
			f.AcquireSlot(fmt.Sprint("holder", i), "pool", n)
		}
	}
	awaitL := func(f *machinetest.Fleet, n int) {
		for i := range n {
			f.Acquire(fmt.Sprint("holder", i), "L")
		}
	}
	tests := []struct {
		name string
		// setup builds a state of size n. It returns the limit of the request, and what to expect.
		setup func(f *machinetest.Fleet, n int) (limit, victims, maxEdges int)
	}{
		{"without a cycle, each holder is examined once", func(f *machinetest.Fleet, n int) (int, int, int) {
			fillPool(f, n)
			return n, 0, n
		}},
		{"all holders but one are on cycles", func(f *machinetest.Fleet, n int) (int, int, int) {
			fillPool(f, n)
			awaitL(f, n-1)
			return n, 0, 5 * n
		}},
		{"half of the holders must be aborted", func(f *machinetest.Fleet, n int) (int, int, int) {
			fillPool(f, n)
			awaitL(f, n)
			return n / 2, n/2 + 1, 40 * n // the first four victims get an explanation
		}},
		{"each abort raises a need, and costs another search", func(f *machinetest.Fleet, n int) (int, int, int) {
			const victims = 20
			fillPool(f, n)
			f.AcquireSlot("me", "gpus", 2)
			f.AcquireSlot("running", "gpus", 2)
			for i := range victims {
				victim := fmt.Sprint("holder", victims-1-i) // the youngest is first in the queue
				f.Acquire(victim, "gpus")
				f.AcquireSlot("behind "+victim, "gpus", 2)
			}
			return 1, victims, 5 * n * victims
		}},
		{"the queue is long and has many limits", func(f *machinetest.Fleet, n int) (int, int, int) {
			fillPool(f, 2)
			awaitL(f, 1)
			for i := range n {
				waiter := fmt.Sprint("waiter", i)
				f.Acquire(waiter, waiter)
				f.AcquireSlot(waiter, "pool", 2+i)
			}
			return 2, 0, 10
		}},
		{"other cycles are not reachable", func(f *machinetest.Fleet, n int) (int, int, int) {
			fillPool(f, 2)
			awaitL(f, 1)
			for i := range n {
				id := fmt.Sprint(i)
				f.AcquireSlot("running"+id, "pool"+id, 2)
				f.AcquireSlot("a"+id, "pool"+id, 2)
				f.Acquire("b"+id, "L"+id)
				f.AcquireSlot("b"+id, "pool"+id, 2)
				f.Acquire("a"+id, "L"+id)
			}
			return 2, 0, 10
		}},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			for _, n := range []int{100, machine.LargeSize} {
				f := machinetest.NewFleet(t)
				f.Acquire("me", "L")
				f.Acquire("bystander", "L")
				limit, wantVictims, maxEdges := test.setup(f, n)
				edges, victims := edgesOfAcquire(f, func() { f.AcquireSlot("me", "pool", limit) })
				if victims != wantVictims || edges == 0 || edges > maxEdges {
					t.Errorf("size %d: %d victims, want %d; %d edges examined, want 1 to %d",
						n, victims, wantVictims, edges, maxEdges)
				}
			}
		})
	}
}

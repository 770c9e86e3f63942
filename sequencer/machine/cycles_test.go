package machine_test

import (
	"fmt"
	"testing"

	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/internal/machinetest"
	"github.com/leasekeeper/lkactor/sequencer/machine"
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

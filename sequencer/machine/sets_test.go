package machine_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/machine"
	"github.com/leasekeeper/lkactor/sequencer/machine/machinetest"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

func summaryOf(f *machinetest.Fleet, session string) machine.SessionSummary {
	s, _ := f.Session(session)
	return s
}

// Two locks are never free at the same instant, because each gets a new holder while the set waits
// for the other.
func TestN15_SetKeepsAfter16Moves(t *testing.T) {
	f := machinetest.NewFleet(t)
	locks := []string{"A", "B"}
	f.Acquire("holder0", "A")
	f.AcquireSet("set", locks...)
	turns := 0
	for summaryOf(f, "set").Leases == 0 && turns < 100 {
		f.Acquire(fmt.Sprint("holder", turns+1), locks[(turns+1)%2])
		f.Close(fmt.Sprint("holder", turns))
		turns++
	}
	if s := summaryOf(f, "set"); turns != 17 || s.Leases != 1 || s.LastLock != "B" {
		t.Fatalf("after %d turns, the set is %+v; want it to keep A from turn 17", turns, s)
	}
	f.Close("holder17")
	if s := summaryOf(f, "set"); s.Leases != 2 {
		t.Errorf("the set is %+v after its last lock was released", s)
	}
}

func TestN15_MinimumHoldCountsFromTheGrantOfTheSet(t *testing.T) {
	f := machinetest.NewFleet(t)
	f.Acquire("holder", "B")
	f.Request(&pb.AcquireRequest{SessionId: "set", Locks: []*pb.Claim{
		{Lock: "A", MaxQueue: 1, MinHold: durationpb.New(24 * time.Hour)},
		{Lock: "B"},
	}})
	f.Sleep(10 * time.Second)
	f.Close("holder")
	restored, err := machinetest.Restore(machinetest.ReadSnapshot(t, f.Snapshot()))
	if err != nil {
		t.Fatal(err)
	}
	f.Machine = restored
	f.Close("set")
	refusal := f.Request(&pb.AcquireRequest{SessionId: "next", Lock: "A", NoWait: true})
	if got := refusal.MinHold.GetRemaining().AsDuration(); got != 24*time.Hour {
		t.Errorf("the minimum hold has %v left, want all of it", got)
	}
}

func TestN15_RecoveryLeavesASetNothing(t *testing.T) {
	f := machinetest.NewFleet(t)
	f.Acquire("holder", "B")
	f.Request(&pb.AcquireRequest{SessionId: "set", Locks: []*pb.Claim{{Lock: "A", MaxQueue: 1}, {Lock: "B"}}})
	f.AcquireSet("behind", "A", "C")
	f.Recover(100)
	for _, session := range []string{"set", "behind"} {
		if got := summaryOf(f, session); got.Leases != 0 || got.Awaited != 0 {
			t.Errorf("%s is left with %+v, want no lease and no request", session, got)
		}
	}
}

// messagesDuring returns the number of messages that the actors of f receive while fn runs.
func messagesDuring(f *machinetest.Fleet, fn func()) (messages int) {
	machine.Record(f.Machine).OnRequest = func(any) { messages++ }
	fn()
	return messages
}

// moveHerd queues n sets at one lock, and returns a function that makes them all move to another.
func moveHerd(f *machinetest.Fleet, n int) func() {
	f.Acquire("first", "A")
	for i := range n {
		f.AcquireSet(fmt.Sprint("set", i), "A", "B")
	}
	f.Queue("B", n)
	return func() { f.Close("first") }
}

// Jobs that share few locks move in herds, again and again. Each must still cost a bounded number of
// messages until it has run.
func TestS_CostOfAHerd(t *testing.T) {
	perSet := func(n int) int {
		f := machinetest.NewFleet(t)
		const locks = 5
		var waiting []string
		messages := messagesDuring(f, func() {
			for i := range n {
				waiting = append(waiting, fmt.Sprint("set", i))
				f.AcquireSet(waiting[i], fmt.Sprint(i%locks), fmt.Sprint((i+1+i/locks%(locks-1))%locks))
			}
			for finished := 0; finished < n; {
				before := finished
				for _, session := range waiting {
					if summaryOf(f, session).Leases == 2 {
						f.Close(session)
						finished++
					}
				}
				if finished == before {
					t.Fatalf("%d of %d sets are left waiting", n-finished, n)
				}
			}
		})
		return messages / n
	}
	const messagesPerMove = 10
	for _, n := range []int{100, 1000} {
		if got := perSet(n); got > 20*messagesPerMove {
			t.Errorf("each of %d sets cost %d messages", n, got)
		}
	}
}

func TestS_CostOfAWideSet(t *testing.T) {
	perLock := func(n int) int {
		f := machinetest.NewFleet(t)
		var locks []string
		for i := range n {
			locks = append(locks, fmt.Sprintf("%05d", i))
		}
		f.Acquire("holder", locks[n-1])
		return messagesDuring(f, func() {
			f.AcquireSet("set", locks...)
			f.Close("holder")
			if got := summaryOf(f, "set").Leases; got != n {
				t.Fatalf("the set has %d of %d locks", got, n)
			}
			f.Close("set")
		}) / n
	}
	if small, large := perLock(100), perLock(machine.LargeSize); large > small {
		t.Errorf("a lock costs %d messages in a small set, and %d in a large one", small, large)
	}
}

// BenchmarkHerd times the one command in which all sets move, which delays all other requests. On
// two cores, 1,000 sets take 8 ms, and 100,000 take 0.9 s. Only the quotas limit their number.
func BenchmarkHerd(b *testing.B) {
	for _, n := range []int{1000, 100_000} {
		b.Run(fmt.Sprint("sets=", n), func(b *testing.B) {
			for range b.N {
				b.StopTimer()
				move := moveHerd(machinetest.NewFleet(b), n)
				b.StartTimer()
				move()
			}
		})
	}
}

// The set reaches the front of the queue only when the reader ahead of it is granted the lock.
func TestN15_ExpiryGivesATurnToASetBehindAReader(t *testing.T) {
	f := machinetest.NewFleet(t)
	f.Request(&pb.AcquireRequest{SessionId: "writer", Lock: "A", Ttl: durationpb.New(time.Second)})
	f.Request(&pb.AcquireRequest{SessionId: "reader", Lock: "A", Mode: pb.Mode_MODE_SHARED})
	f.Request(&pb.AcquireRequest{SessionId: "set", Locks: []*pb.Claim{{Lock: "A", Mode: pb.Mode_MODE_SHARED}, {Lock: "B"}}})
	f.Sleep(time.Second)
	if s := summaryOf(f, "set"); s.Leases != 2 {
		t.Errorf("the set is %+v after the expiry", s)
	}
}

// One request replaces a set that keeps A, and also closes a deadlock.
func TestN15_ReplacedSetReleasesItsLeasesBeforeAVictimIsChosen(t *testing.T) {
	f := machinetest.NewFleet(t)
	f.Acquire("holder", "L")
	f.Acquire("newer", "X")
	f.Acquire("holder", "X")
	f.Request(&pb.AcquireRequest{SessionId: "set", Locks: []*pb.Claim{{Lock: "A"}, {Lock: "L", Latest: 1}}})
	var got []lease.EventType
	f.Observe(machine.Observer{Event: func(e *lease.Event) {
		if e.Type == lease.EventLeaseEnded || e.Type == lease.EventDeadlock {
			got = append(got, e.Type)
		}
	}})
	f.Request(&pb.AcquireRequest{SessionId: "newer", Lock: "L", Latest: 2})
	if want := []lease.EventType{lease.EventLeaseEnded, lease.EventDeadlock}; !slices.Equal(got, want) {
		t.Errorf("got the events %v, want %v", got, want)
	}
}

// A new seq withdraws the writer's request, which brings an older set to the front of the queue.
func TestN15_SetHasItsTurnBeforeTheRequestThatLetItAdvance(t *testing.T) {
	f := machinetest.NewFleet(t)
	f.Request(&pb.AcquireRequest{SessionId: "reader", Lock: "A", Mode: pb.Mode_MODE_SHARED})
	f.Acquire("writer", "A")
	f.Request(&pb.AcquireRequest{SessionId: "set", Locks: []*pb.Claim{{Lock: "A", Mode: pb.Mode_MODE_SHARED}, {Lock: "B"}}})
	f.Acquire("writer", "B")
	if s := summaryOf(f, "set"); s.Leases != 2 {
		t.Errorf("the set is %+v, want it to get B before the writer", s)
	}
}

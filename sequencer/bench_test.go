package sequencer

import (
	"fmt"
	"testing"
	"time"

	"github.com/leasekeeper/lkactor/actors/testutil/systemtest"
	"github.com/leasekeeper/lkactor/sequencer/machine/machinetest"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// BenchmarkLongEntry measures how long the actors need for one costly log entry of a user with the
// default quotas of 2,000 sessions and 10,000 leases. It excludes the responses to parked requests
// and the logging of events. On two cores, a crafted deadlock takes 0.23 s, and expiring all
// leases takes 0.16 s. An entry is applied without interruption, and costlier ones exist:
//
//   - One release can move many sets to other queues. A move needs a deadlock search if the session
//     holds a lock meanwhile, or asks for a lower semaphore limit than the waiter behind it. 1,000
//     such sets have taken 3 to 7 s, which is not charged to the user.
//   - Resizing a pool can abort many of its jobs one by one. 660 victims have taken 0.7 s.
//
// Both times grow with the square of the number of jobs. The security policy quotes the longest.
func BenchmarkLongEntry(b *testing.B) {
	b.Run("deadlock", func(b *testing.B) { measureEntry(b, craftedDeadlock) })
	b.Run("expiry", func(b *testing.B) { measureEntry(b, massExpiry) })
}

// A longEntry prepares the state, and returns a function that applies the entry and checks its
// effect.
type longEntry func(*machinetest.Fleet) (apply func() error)

// craftedDeadlock prepares a request with 990 victims. Aborting each one lets a reader join the
// holders of a lock, so the search of about 8,000 edges has to be repeated.
func craftedDeadlock(f *machinetest.Fleet) func() error {
	const (
		victims  = 990
		branches = 7
	)
	share := func(session, lock string) {
		f.Request(&pb.AcquireRequest{SessionId: session, Lock: lock, Mode: pb.Mode_MODE_SHARED})
	}
	share("requester", "held")
	for branch := range branches {
		share(fmt.Sprint("branch", branch), "wanted")
	}
	for i := range victims {
		for branch := range branches {
			share(fmt.Sprint("victim", i), fmt.Sprint("lock", branch))
		}
	}
	for branch := range branches {
		f.Acquire(fmt.Sprint("branch", branch), fmt.Sprint("lock", branch))
	}
	for i := victims - 1; i >= 0; i-- { // the youngest is aborted first, so it heads the queue
		f.Acquire(fmt.Sprint("victim", i), "held")
		share(fmt.Sprint("reader", i), "held")
	}
	return func() error {
		f.Acquire("requester", "wanted")
		if got := f.Lock("held").Holders; got != victims+1 {
			return fmt.Errorf("got %d holders, want the requester and all %d readers", got, victims)
		}
		return nil
	}
}

// massExpiry prepares 10,000 leases of different locks that all expire at the same instant.
func massExpiry(f *machinetest.Fleet) func() error {
	const (
		sessions = 2000
		leases   = 10_000
	)
	for i := range leases {
		f.Acquire(fmt.Sprint("session", i%sessions), fmt.Sprint("lock", i))
	}
	return func() error {
		before := f.Usage("").Leases
		f.Sleep(time.Hour)
		if got := before - f.Usage("").Leases; got != leases {
			return fmt.Errorf("got %d expired leases, want %d", got, leases)
		}
		return nil
	}
}

func measureEntry(b *testing.B, entry longEntry) {
	system := systemtest.New(b)
	b.StopTimer()
	for range b.N {
		a, err := spawn(system, Config{})
		if err != nil {
			b.Fatal(err)
		}
		// A reply runs on the sequencer's goroutine, so it can use the machine and its actors.
		done := make(chan struct{})
		reply := func(*pb.Response) {
			defer close(done)
			f := machinetest.NewFleet(b)
			f.Machine = a.machine
			apply := entry(f)
			b.StartTimer()
			err := apply()
			b.StopTimer()
			if err != nil {
				b.Error(err)
			}
		}
		req := &pb.Request{Op: &pb.Request_ListLocks{ListLocks: new(pb.ListLocksRequest)}}
		if err := a.Send(b.Context(), &Call{Request: req, Reply: reply}); err != nil {
			b.Fatal(err)
		}
		<-done
		if b.Failed() {
			return // the sequencer's goroutine may have ended, so it could not stop
		}
		a.Stop()
		<-a.Done()
	}
}

package deadlock_test

import (
	"fmt"

	"github.com/leasekeeper/lkactor/deadlock"
	"github.com/leasekeeper/lkactor/lockactor/lease"
)

// Two clients each wait for the other's lock. The younger one is the victim, even though the older
// one closed the cycle.
func Example() {
	older := &lease.Client{Name: "older", Age: 1, Index: 0}
	younger := &lease.Client{Name: "younger", Age: 2, Index: 1}

	var graph deadlock.Graph
	var reply deadlock.Reply
	contend := func(lock int, holder, waiter *lease.Client) {
		graph.Handle(&deadlock.Command{Op: deadlock.Update, Lock: lock, Events: []lease.Event{
			{Type: lease.EventGranted, Lease: lease.Lease{Client: holder, Token: 1}},
			{Type: lease.EventQueued, Lease: lease.Lease{Client: waiter}},
		}}, &reply)
	}
	contend(0, older, younger)
	contend(1, younger, older)

	graph.Handle(&deadlock.Command{Op: deadlock.FindVictims, Requester: older}, &reply)
	fmt.Println("victim:", reply.Victims[0].Name)
	// Output: victim: younger
}

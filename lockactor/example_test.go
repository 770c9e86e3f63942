package lockactor_test

import (
	"fmt"

	"github.com/leasekeeper/lkactor/lockactor"
	"github.com/leasekeeper/lkactor/lockactor/lease"
)

// A release passes the lock to the first waiter, with the next token.
func Example() {
	lock := lockactor.New("exports/daily", 0)
	a, b := &lease.Client{Name: "etl-a"}, &lease.Client{Name: "etl-b"}

	var reply lockactor.Reply
	lock.Handle(&lockactor.Command{Op: lockactor.Acquire, Client: a}, &reply)
	ref := reply.Events[0].Ref
	lock.Handle(&lockactor.Command{Op: lockactor.Acquire, Client: b}, &reply)
	lock.Handle(&lockactor.Command{Op: lockactor.Release, Client: a, Ref: ref}, &reply)

	for holder := range lock.Holders() {
		fmt.Println(holder.Client.Name, "has token", holder.Token)
	}
	// Output: etl-b has token 2
}

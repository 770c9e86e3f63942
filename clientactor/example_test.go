package clientactor_test

import (
	"fmt"

	"github.com/leasekeeper/lkactor/clientactor"
)

// Sequence numbers let a session recognize retried and delayed acquires.
func Example() {
	c := clientactor.NewSession(clientactor.Session{})
	acquire := func(seq uint64) clientactor.Verdict {
		return c.Handle(&clientactor.Command{Op: clientactor.Acquire, Seq: seq, Lock: "exports/daily"})
	}
	fmt.Println("new:", acquire(2) == clientactor.Accepted)
	fmt.Println("retry:", acquire(2) == clientactor.Retry)
	fmt.Println("stale:", acquire(1) == clientactor.Stale)
	// Output:
	// new: true
	// retry: true
	// stale: true
}

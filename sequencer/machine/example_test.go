package machine_test

import (
	"fmt"
	"time"

	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/machine"
	"github.com/leasekeeper/lkactor/sequencer/plain"
)

// A Machine has no clock of its own: a lease expires when a later operation's timestamp says so.
func ExampleMachine_Do() {
	const ttl = lease.Duration(30 * time.Second)
	m := machine.NewPlain()
	for _, op := range []plain.Operation{
		{Kind: plain.Acquire, Client: "etl-a", Lock: "exports/daily", TTL: ttl},
		{Kind: plain.Acquire, Client: "etl-b", Lock: "exports/daily", TTL: ttl, At: lease.Instant(time.Minute)},
	} {
		var result plain.Result
		m.Do(&op, &result)
		fmt.Println(op.Client, result.Label(), result.Token)
	}
	// Output:
	// etl-a granted 1
	// etl-b granted 2
}

package lease_test

import (
	"fmt"

	"github.com/leasekeeper/lkactor/lockactor/lease"
)

func ExampleRepetition_Runs() {
	r := lease.Repetition{
		Count:    3,
		Step:     10,
		Template: lease.Operation{Kind: lease.Acquire, Client: "job{i+1}", Lock: "shard{i%2}", TTL: 60},
	}
	for op := range r.Runs(100) {
		fmt.Println(op.At, op.Kind, op.Client, op.Lock)
	}
	// Output:
	// 100 acquire job1 shard0
	// 110 acquire job2 shard1
	// 120 acquire job3 shard0
}

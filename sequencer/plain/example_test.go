package plain_test

import (
	"fmt"

	"github.com/leasekeeper/lkactor/sequencer/plain"
)

func ExampleOperation_WellFormed() {
	op := plain.Operation{Kind: plain.Acquire, Client: "etl-a", Lock: "exports/daily"}
	fmt.Println(op.Kind, "without a TTL:", op.WellFormed())
	op.TTL = 30
	fmt.Println(op.Kind, "with a TTL:", op.WellFormed())
	// Output:
	// acquire without a TTL: false
	// acquire with a TTL: true
}

package fencetest_test

import (
	"context"
	"fmt"

	"github.com/leasekeeper/lkactor/actors/fence"
	"github.com/leasekeeper/lkactor/actors/fence/fencetest"
)

func ExampleTestStore() {
	// A real test would open a new connection to the same database in each call.
	var store fence.Memory
	open := func() fence.Store { return &store }

	fmt.Println(fencetest.TestStore(context.Background(), open))
	// Output: <nil>
}

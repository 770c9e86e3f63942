package fence_test

import (
	"context"
	"errors"
	"fmt"
	"log"

	"github.com/leasekeeper/lkactor/actors/fence"
)

// Job A freezes while it holds token 1. Job B takes over with token 2 and writes. When A resumes,
// the store rejects its write.
func Example() {
	ctx := context.Background()
	var store fence.Memory

	if err := store.Write(ctx, "exports/daily", "total", "from B", 2); err != nil {
		log.Fatal(err)
	}
	err := store.Write(ctx, "exports/daily", "total", "from A", 1)
	if stale, ok := errors.AsType[*fence.StaleTokenError](err); ok {
		fmt.Println("rejected token", stale.Token, "after token", stale.Accepted)
	}

	value, _, err := store.Read(ctx, "exports/daily", "total")
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(value)
	// Output:
	// rejected token 1 after token 2
	// from B
}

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
	if err := store.Write(ctx, "exports/daily", "total", "from A", 1); errors.Is(err, fence.ErrStale) {
		fmt.Println(err)
	}

	value, _, err := store.Read(ctx, "exports/daily", "total")
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(value)
	// Output:
	// fence: stale token 1: scope "exports/daily" has accepted 2
	// from B
}

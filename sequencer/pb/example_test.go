package pb_test

import (
	"errors"
	"fmt"

	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// Callers should test an error's reason, never its message.
func ExampleErrorf() {
	err := fmt.Errorf("renewing: %w", pb.Errorf(pb.Reason_REASON_SESSION_NOT_FOUND, "session %q has ended", "s1"))
	if e, ok := errors.AsType[*pb.Error](err); ok {
		fmt.Println(e.Reason)
	}
	// Output: REASON_SESSION_NOT_FOUND
}

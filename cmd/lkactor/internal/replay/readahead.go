package replay

import (
	"context"

	"github.com/leasekeeper/lkactor/lockactor/lease"
)

// A replay decodes up to readAheadBatches batches of readAheadOps operations in advance.
const (
	readAheadBatches = 4
	readAheadOps     = 2048
)

type readFunc = func([]lease.Operation) (int, error)

// readAhead returns a function like read, but calls read on another goroutine, so that decoding
// overlaps with running the log. The goroutine ends at the first error or when ctx is canceled.
func readAhead(ctx context.Context, read readFunc) readFunc {
	batches := make(chan []lease.Operation, readAheadBatches)
	var err error // set before batches is closed
	go func() {
		defer close(batches)
		// Besides the queued buffers, one is being filled and one is being consumed.
		buffers := make([][readAheadOps]lease.Operation, readAheadBatches+2)
		for i := 0; err == nil; i = (i + 1) % len(buffers) {
			var n int
			n, err = read(buffers[i][:])
			select {
			case batches <- buffers[i][:n]:
			case <-ctx.Done():
				err = ctx.Err()
			}
		}
	}()
	var pending []lease.Operation
	return func(ops []lease.Operation) (int, error) {
		for len(pending) == 0 {
			var ok bool
			if pending, ok = <-batches; !ok {
				return 0, err
			}
		}
		n := copy(ops, pending)
		pending = pending[n:]
		return n, nil
	}
}

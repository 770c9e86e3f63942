package sequencer

import (
	"context"
	"fmt"
	"io"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/machine"
)

// replayBatch is the maximum number of operations in one message to the sequencer.
const replayBatch = 512

// Replay runs a plain operation log against a fresh lock service (rule O). The service runs on
// actors in system, or inline on the calling goroutine if system is nil. The results are the same.
//
// Like an io.Reader, read fills a slice with operations and returns io.EOF at the end;
// oplog.Decoder.Read is such a function. Replay passes their results to write before it reads
// again. Neither function may retain its argument.
//
// Replay returns nil at the end of the log, and otherwise the first error from read, write, ctx or
// an actor. It also fails at an operation that is not [lease.Operation.WellFormed], which a Decoder
// never returns. The actors stop shortly after it returns.
func Replay(ctx context.Context, system *actor.ActorSystem,
	read func([]lease.Operation) (int, error), write func([]lease.Result) error) error {
	m := machine.NewPlain()
	run := func(ops []lease.Operation, results []lease.Result) error {
		for i := range ops {
			m.Do(&ops[i], &results[i])
		}
		return nil
	}
	if system != nil {
		handle, err := Spawn(system, Config{Replay: m})
		if err != nil {
			return err
		}
		defer handle.Stop()
		run = handle.ReplayOperations
	}

	buf := make([]lease.Operation, replayBatch)
	results := make([]lease.Result, replayBatch)
	for {
		n, readErr := read(buf)
		for i := range n {
			if !buf[i].WellFormed() { // an acquire without a TTL, for example, would never expire
				readErr = fmt.Errorf("sequencer: malformed operation %#v", buf[i])
				n = i
				break
			}
		}

		ops := buf[:n]
		for len(ops) > 0 {
			if err := ctx.Err(); err != nil {
				return err
			}
			size := nextBatch(ops)
			if err := run(ops[:size], results); err != nil {
				return err
			}
			if err := write(results[:size]); err != nil {
				return err
			}
			ops = ops[size:]
		}

		// The operations that were read before an error still get their results.
		if readErr == io.EOF {
			return nil
		}
		if readErr != nil {
			return readErr
		}
	}
}

// nextBatch returns how many of ops to run together. A repeat can take a long time, so it gets a
// batch of its own. That way the earlier results are written before it starts, and a cancellation
// is noticed as soon as it ends.
func nextBatch(ops []lease.Operation) int {
	for i := range ops {
		if ops[i].Kind == lease.Repeat {
			return max(i, 1)
		}
	}
	return len(ops)
}

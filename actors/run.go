package actors

import (
	"bytes"
	"context"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/oplog"
)

// Run runs a plain operation log against a fresh lock service, as "lkactor replay" does. The log is
// a JSON array of operations such as ["acquire", 0, "etl-a", "exports/daily", 30], with times in
// whole seconds. Run returns a compact JSON array with one result for each operation. Section O of
// docs/reference/rules.md defines both.
//
// The service runs on actors in system, or inline on the calling goroutine if system is nil. The
// results are the same. Calls share no state, so they may run concurrently, also in one system.
//
// An operation that is invalid or rejected has a result like any other, such as "error: not
// holder". Run itself fails, and returns no results, if ctx is done, if an actor fails, or if log
// is not a JSON array. In the last case the error is an [*oplog.SyntaxError], with the message that
// the command prints for a file named "log".
//
// Use [Replay] for a log that does not fit in memory.
func Run(ctx context.Context, system *actor.ActorSystem, log []byte) ([]byte, error) {
	decoder := oplog.NewDecoder(bytes.NewReader(log), "log", oplog.Array)
	out := []byte{'['}
	write := func(results []lease.Result) error {
		for i := range results {
			if len(out) > len("[") {
				out = append(out, ',')
			}
			out = oplog.AppendResult(out, &results[i])
		}
		return nil
	}
	if err := Replay(ctx, system, decoder.Read, write); err != nil {
		return nil, err
	}
	return append(out, ']'), nil
}

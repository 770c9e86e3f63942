package actors

import (
	"bufio"
	"bytes"
	"context"
	"io"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/leasekeeper/lkactor/sequencer"
	"github.com/leasekeeper/lkactor/sequencer/oplog"
	"github.com/leasekeeper/lkactor/sequencer/plain"
)

// A SyntaxError reports that the input of [ReplayArray] or [ReplayLines] is not a log. Its fields
// Line and Column give the position, starting at 1.
type SyntaxError = oplog.SyntaxError

// ReplayArray runs a plain operation log against a fresh lock service, as "lkactor replay" does.
// The log is a JSON array of operations such as ["acquire", 0, "etl-a", "exports/daily", 30], with
// times in whole seconds. ReplayArray returns a compact JSON array with one result for each
// operation. The text is UTF-8, or UTF-16 with a byte order mark. See docs/guides/replay.md.
//
// The service runs on actors in system, or without actors if system is nil. The results are the
// same. Calls share no state, so they may run concurrently, also in one system.
//
// An operation that is invalid or rejected has a result like any other, such as "error: not
// holder". ReplayArray itself fails, and returns no results, if ctx is done, if an actor fails, or
// if log is not a JSON array. In the last case the error is a [*SyntaxError], with the message that
// the command prints for a file named "log".
//
// Use [ReplayLines] for a log that does not fit in memory.
func ReplayArray(ctx context.Context, system *actor.ActorSystem, log []byte) ([]byte, error) {
	decoder := oplog.NewDecoder(oplog.DecodeText(bytes.NewReader(log)), "log", oplog.Array)
	out := []byte{'['}
	write := func(results []plain.Result) error {
		for i := range results {
			if len(out) > len("[") {
				out = append(out, ',')
			}
			out = oplog.AppendResult(out, &results[i])
		}
		return nil
	}
	if err := sequencer.Replay(ctx, system, decoder.Read, write); err != nil {
		return nil, err
	}
	return append(out, ']'), nil
}

// ReplayLines is like [ReplayArray] for a log with one operation per line, which may be larger than
// memory. It writes one result per line, from another goroutine, and without waiting for more of
// the log.
//
// ReplayLines returns nil at the end of the log, and otherwise the first error from log, results,
// ctx or an actor. At a line that is not JSON, it returns a [*SyntaxError] after writing the
// results so far. The actors stop shortly after it returns.
func ReplayLines(ctx context.Context, system *actor.ActorSystem, log io.Reader, results io.Writer) error {
	decoder := oplog.NewDecoder(oplog.DecodeText(log), "log", oplog.Lines)
	out := bufio.NewWriter(results)
	write := func(batch []plain.Result) error {
		for i := range batch {
			line := oplog.AppendResult(out.AvailableBuffer(), &batch[i])
			if _, err := out.Write(append(line, '\n')); err != nil {
				return err
			}
		}
		return out.Flush()
	}
	return sequencer.Replay(ctx, system, decoder.Read, write)
}

package replay

import (
	"bufio"
	"io"

	"github.com/leasekeeper/lkactor/sequencer/oplog"
	"github.com/leasekeeper/lkactor/sequencer/plain"
)

// resultBufferSize is the size of the output buffer of a resultEncoder.
const resultBufferSize = 64 << 10

// A resultEncoder writes the results of a log. Once a write has failed, all methods return that
// error.
type resultEncoder struct {
	out     *bufio.Writer
	format  oplog.Format
	started bool // the opening bracket of an array has been written
}

// newResultEncoder returns an encoder that writes results to w in the given format. The caller
// must finish with Close or Abort.
func newResultEncoder(w io.Writer, format oplog.Format) *resultEncoder {
	return &resultEncoder{out: bufio.NewWriterSize(w, resultBufferSize), format: format}
}

// Write writes results and flushes them to the underlying writer.
func (e *resultEncoder) Write(results []plain.Result) error {
	for i := range results {
		buf := e.out.AvailableBuffer()
		switch {
		case e.format == oplog.Lines:
			buf = oplog.AppendResult(buf, &results[i])
			buf = append(buf, '\n')
		case e.started:
			buf = append(buf, ",\n"...)
			buf = oplog.AppendResult(buf, &results[i])
		default:
			buf = append(buf, "[\n"...)
			buf = oplog.AppendResult(buf, &results[i])
			e.started = true
		}
		if _, err := e.out.Write(buf); err != nil {
			return err
		}
	}
	return e.out.Flush()
}

// Close completes the output. It does not close the underlying writer.
func (e *resultEncoder) Close() error {
	switch {
	case e.started:
		return e.finish("\n]\n")
	case e.format == oplog.Lines:
		return e.finish("")
	}
	return e.finish("[]\n")
}

// Abort ends the output of a log that was not read to the end. It omits the closing bracket of an
// array, so that the results cannot be mistaken for complete ones.
func (e *resultEncoder) Abort() error {
	if e.started {
		return e.finish("\n")
	}
	return e.finish("")
}

func (e *resultEncoder) finish(suffix string) error {
	_, _ = e.out.WriteString(suffix) // Flush returns the error
	return e.out.Flush()
}

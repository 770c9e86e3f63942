package serve

import (
	"bytes"
	"io"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli"
)

const (
	// maxQueuedLines and maxQueuedLogBytes limit the output that waits for a slow reader.
	maxQueuedLines    = 4096
	maxQueuedLogBytes = 1 << 20
	// logFlushTimeout is how long an exiting server waits for that reader.
	logFlushTimeout = 2 * time.Second
)

// A serverLog is a logger that never blocks or fails, so that a full or closed pipe cannot affect
// the server. It drops lines instead, and logs how many it dropped once the reader resumes. It is
// safe for concurrent use.
type serverLog struct {
	*slog.Logger
	json bool

	lines       chan []byte // nil ends the writer
	queuedBytes atomic.Int64
	dropped     atomic.Int64
	done        chan struct{}
}

func newServerLog(out io.Writer, json bool, level slog.Level) *serverLog {
	l := &serverLog{json: json, lines: make(chan []byte, maxQueuedLines), done: make(chan struct{})}
	newLogger := func(w io.Writer) *slog.Logger {
		options := &slog.HandlerOptions{Level: level, ReplaceAttr: nameFlags}
		if json {
			return slog.New(slog.NewJSONHandler(w, options))
		}
		return slog.New(slog.NewTextHandler(w, options))
	}
	l.Logger = newLogger(l)
	go l.writeLines(out, newLogger(out))
	return l
}

// writeLines copies the queued lines to out. It reports dropped lines through direct, which must
// write to out without the queue.
func (l *serverLog) writeLines(out io.Writer, direct *slog.Logger) {
	defer close(l.done)
	for {
		line := <-l.lines
		if line == nil {
			return
		}
		if _, err := out.Write(line); err != nil {
			l.dropped.Add(1)
		} else {
			l.reportDropped(direct)
		}
		l.queuedBytes.Add(-int64(len(line)))
	}
}

func (l *serverLog) reportDropped(direct *slog.Logger) {
	if n := l.dropped.Swap(0); n > 0 {
		direct.Warn("dropped log records", "count", n)
	}
}

// Write queues or drops one line.
func (l *serverLog) Write(line []byte) (int, error) {
	if l.queuedBytes.Load() < maxQueuedLogBytes {
		select {
		case l.lines <- bytes.Clone(line):
			l.queuedBytes.Add(int64(len(line)))
			return len(line), nil
		default:
		}
	}
	l.dropped.Add(1)
	return len(line), nil
}

// close logs the error with which the server exits, if any, and flushes the queue.
func (l *serverLog) close(err error) {
	if err != nil && l.json {
		l.Error("exiting", "error", err)
	} else if err != nil {
		cli.PrintLine(l, cli.ErrorMessage(err))
	}

	timeout := time.After(logFlushTimeout)
	select {
	case l.lines <- nil:
	case <-timeout:
		return
	}
	select {
	case <-l.done:
	case <-timeout:
	}
}

// nameFlags makes the errors in the log name flags instead of Go identifiers.
func nameFlags(_ []string, attr slog.Attr) slog.Attr {
	if err, ok := attr.Value.Any().(error); ok {
		return slog.Any(attr.Key, cli.WithFlagNames(err))
	}
	return attr
}

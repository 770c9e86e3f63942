package durable

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"time"
)

// maxTraceLines limits each of the two parts of a trace.
const maxTraceLines = 200

// A trace holds the first failure of a simulation, and what preceded it. It is safe for concurrent
// use.
type trace struct {
	start time.Time
	ctx   context.Context // canceled by the first failure, which is its cause
	fail  context.CancelCauseFunc

	mu     sync.Mutex
	events []string // faults, starts and changes of the leader
	logs   []string // far more numerous, and so kept apart
}

func newTrace() *trace {
	t := &trace{start: time.Now()}
	t.ctx, t.fail = context.WithCancelCause(context.Background())
	return t
}

// failf ends the simulation. Later failures are ignored, because they tend to be consequences.
func (t *trace) failf(format string, args ...any) {
	t.fail(fmt.Errorf("after %.3fs: %s", time.Since(t.start).Seconds(), fmt.Sprintf(format, args...)))
}

func (t *trace) err() error { return context.Cause(t.ctx) }

func (t *trace) eventf(format string, args ...any) { t.add(&t.events, fmt.Sprintf(format, args...)) }
func (t *trace) logf(format string, args ...any)   { t.add(&t.logs, fmt.Sprintf(format, args...)) }

func (t *trace) add(lines *[]string, text string) {
	if t.err() != nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(*lines) == maxTraceLines {
		*lines = (*lines)[1:]
	}
	*lines = append(*lines, fmt.Sprintf("%8.3f %s", time.Since(t.start).Seconds(), text))
}

func (t *trace) String() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return fmt.Sprintf("last events:\n%s\nlast logs:\n%s", strings.Join(t.events, "\n"), strings.Join(t.logs, "\n"))
}

// A traceHandler is a slog.Handler that adds a member's warnings and Raft's messages to a trace.
type traceHandler struct {
	trace  *trace
	member string
}

func (h traceHandler) Enabled(context.Context, slog.Level) bool { return true }
func (h traceHandler) WithAttrs([]slog.Attr) slog.Handler       { return h }
func (h traceHandler) WithGroup(string) slog.Handler            { return h }

func (h traceHandler) Handle(_ context.Context, r slog.Record) error {
	if r.Level < slog.LevelWarn && r.Message != "raft" {
		return nil
	}
	var attrs []slog.Attr
	for attr := range r.Attrs {
		attrs = append(attrs, attr)
	}
	h.trace.logf("%s: %s %v", h.member, r.Message, attrs)
	return nil
}

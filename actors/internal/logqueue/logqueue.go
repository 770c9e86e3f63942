// Package logqueue keeps a log that has stalled, as on a full pipe, from stalling its writers.
package logqueue

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"
)

// maxPending is the number of records that may wait for a slow handler. Further records are
// dropped, and the log later says how many.
const maxPending = 256

// A Queue passes records to their handlers in order, on a goroutine that runs only while there are
// records. It is safe for concurrent use.
type Queue struct {
	patience time.Duration

	mu      sync.Mutex
	pending []*entry // the first is being written
	dropped int
	closed  bool
}

type entry struct {
	ctx     context.Context
	handler slog.Handler
	record  slog.Record
	added   time.Time
	written chan struct{}
}

// New returns a queue whose loggers wait until a record is written, so that a program can exit
// right afterwards. They stop waiting once the oldest pending record is older than patience. With
// zero patience, they never wait.
func New(patience time.Duration) *Queue { return &Queue{patience: patience} }

// Logger returns a logger that writes to out through the queue, or nil if out is nil.
func (q *Queue) Logger(out *slog.Logger) *slog.Logger {
	if out == nil {
		return nil
	}
	return slog.New(handler{out.Handler(), q})
}

// Flush waits until the pending records are written, but at most for timeout.
func (q *Queue) Flush(timeout time.Duration) {
	if e := q.last(); e != nil {
		e.await(timeout)
	}
}

// Close waits until the pending records are written. Later records are discarded.
func (q *Queue) Close() {
	q.mu.Lock()
	q.closed = true
	q.mu.Unlock()
	if e := q.last(); e != nil {
		<-e.written
	}
}

// last returns the newest pending entry, or nil.
func (q *Queue) last() *entry {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.pending) == 0 {
		return nil
	}
	return q.pending[len(q.pending)-1]
}

// add queues or drops e, and returns how long its logger should wait.
func (q *Queue) add(e *entry) time.Duration {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed {
		return 0
	}
	if len(q.pending) > maxPending {
		q.dropped++
		return 0
	}
	q.pending = append(q.pending, e)
	if len(q.pending) == 1 {
		go q.writeFrom(e)
	}
	return q.patience - time.Since(q.pending[0].added)
}

// writeFrom writes the first entry e and those behind it, until the queue is empty.
func (q *Queue) writeFrom(e *entry) {
	for ; e != nil; e = q.advance() {
		_ = e.handler.Handle(e.ctx, e.record) // package slog ignores this error too
		if dropped := q.takeDropped(); dropped > 0 {
			slog.New(e.handler).Warn("dropped log records", "count", dropped)
		}
	}
}

func (q *Queue) takeDropped() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	dropped := q.dropped
	q.dropped = 0
	return dropped
}

// advance removes the first entry, which has been written, and returns the next one or nil.
func (q *Queue) advance() *entry {
	q.mu.Lock()
	defer q.mu.Unlock()
	close(q.pending[0].written)
	q.pending = slices.Delete(q.pending, 0, 1)
	if len(q.pending) == 0 {
		return nil
	}
	return q.pending[0]
}

func (e *entry) await(timeout time.Duration) {
	if timeout <= 0 {
		return
	}
	select {
	case <-e.written:
	case <-time.After(timeout):
	}
}

type handler struct {
	slog.Handler
	queue *Queue
}

func (h handler) Handle(ctx context.Context, r slog.Record) error {
	e := &entry{ctx: ctx, handler: h.Handler, record: r.Clone(), added: time.Now(), written: make(chan struct{})}
	patience := h.queue.add(e)
	e.await(patience)
	return nil
}

func (h handler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return handler{h.Handler.WithAttrs(attrs), h.queue}
}

func (h handler) WithGroup(name string) slog.Handler {
	return handler{h.Handler.WithGroup(name), h.queue}
}

// Package throttle limits the warnings that a client or a failing member can repeat without end.
package throttle

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"golang.org/x/time/rate"
)

// maxMessages limits the distinct messages that a logger remembers.
const maxMessages = 256

// Logger returns a logger that passes on a burst of warnings and errors with the same message, and
// then one per interval. If it has dropped some, the next one has their number in the attribute
// "suppressed". The results of its With methods are not throttled.
func Logger(logger *slog.Logger, burst int, interval time.Duration) *slog.Logger {
	return slog.New(&handler{
		Handler:  logger.Handler(),
		burst:    burst,
		interval: interval,
		messages: make(map[string]*repeats),
	})
}

type handler struct {
	slog.Handler
	burst    int
	interval time.Duration

	mu       sync.Mutex
	messages map[string]*repeats
}

type repeats struct {
	limiter    *rate.Limiter
	suppressed int
}

// Handle implements slog.Handler.
func (h *handler) Handle(ctx context.Context, record slog.Record) error {
	if record.Level < slog.LevelWarn {
		return h.Handler.Handle(ctx, record)
	}
	suppressed, ok := h.allow(record.Message)
	if !ok {
		return nil
	}
	if suppressed > 0 {
		record = record.Clone()
		record.Add("suppressed", suppressed)
	}
	return h.Handler.Handle(ctx, record)
}

// allow reports whether a message may be logged now, and how many repeats were dropped before it.
func (h *handler) allow(message string) (suppressed int, ok bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	r := h.messages[message]
	if r == nil {
		if len(h.messages) == maxMessages {
			clear(h.messages)
		}
		r = &repeats{limiter: rate.NewLimiter(rate.Every(h.interval), h.burst)}
		h.messages[message] = r
	}
	if !r.limiter.Allow() {
		r.suppressed++
		return 0, false
	}
	suppressed = r.suppressed
	r.suppressed = 0
	return suppressed, true
}

package durable

import (
	"context"
	"log/slog"
	"sync"
	"time"
)

const (
	// repeatInterval is the minimum time between two warnings or errors with the same message.
	repeatInterval = 30 * time.Second
	// maxThrottledMessages limits the distinct messages that a throttle remembers.
	maxThrottledMessages = 256
)

// throttled returns a logger that drops the warnings and errors that repeat a recent message. The
// results of its With methods are not throttled.
func throttled(logger *slog.Logger) *slog.Logger {
	return slog.New(&throttle{Handler: logger.Handler()})
}

type throttle struct {
	slog.Handler

	mu       sync.Mutex
	messages map[string]repeats
}

type repeats struct {
	logged     time.Time
	suppressed int
}

// Handle implements slog.Handler.
func (t *throttle) Handle(ctx context.Context, record slog.Record) error {
	if record.Level < slog.LevelWarn {
		return t.Handler.Handle(ctx, record)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	r := t.messages[record.Message]
	if time.Since(r.logged) < repeatInterval {
		r.suppressed++
		t.messages[record.Message] = r
		return nil
	}
	if t.messages == nil || len(t.messages) == maxThrottledMessages {
		t.messages = make(map[string]repeats)
	}
	t.messages[record.Message] = repeats{logged: time.Now()}
	if r.suppressed > 0 {
		record = record.Clone()
		record.Add("suppressed", r.suppressed)
	}
	return t.Handler.Handle(ctx, record)
}

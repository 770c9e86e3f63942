// Package throttle limits the log lines that a client or a failing member can repeat without end.
package throttle

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"golang.org/x/time/rate"
)

// maxKinds limits the kinds of record that a logger remembers.
const maxKinds = 4096

// Config configures [Logger].
type Config struct {
	// Level is the lowest level that is throttled. The zero value is Info.
	Level slog.Level
	// Burst records with the same message pass, and then one per Interval.
	Burst    int
	Interval time.Duration
	// Per optionally names an attribute, such as "user", whose values are throttled separately. It
	// must be passed with the message, not to With.
	Per string
}

// Logger returns a logger that drops records that repeat too often. If it has dropped some, the
// next one has their number in the attribute "suppressed". The results of its With methods share
// its limits.
func Logger(logger *slog.Logger, config Config) *slog.Logger {
	return slog.New(handler{logger.Handler(), &limits{config: config, kinds: make(map[kind]*repeats)}})
}

type handler struct {
	slog.Handler
	limits *limits
}

// Handle implements slog.Handler.
func (h handler) Handle(ctx context.Context, record slog.Record) error {
	suppressed, ok := h.limits.allow(record)
	if !ok {
		return nil
	}
	if suppressed > 0 {
		record = record.Clone()
		record.Add("suppressed", suppressed)
	}
	return h.Handler.Handle(ctx, record)
}

// WithAttrs implements slog.Handler.
func (h handler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return handler{h.Handler.WithAttrs(attrs), h.limits}
}

// WithGroup implements slog.Handler.
func (h handler) WithGroup(name string) slog.Handler {
	return handler{h.Handler.WithGroup(name), h.limits}
}

type limits struct {
	config Config

	mu    sync.Mutex
	kinds map[kind]*repeats
}

// A kind identifies the records that share a limit.
type kind struct {
	message string
	value   string // of the attribute Config.Per
}

type repeats struct {
	limiter    *rate.Limiter
	suppressed int
}

// allow reports whether a record may be logged now, and how many repeats were dropped before it.
func (l *limits) allow(record slog.Record) (suppressed int, ok bool) {
	if record.Level < l.config.Level {
		return 0, true
	}
	k := kind{message: record.Message}
	for attr := range record.Attrs {
		if attr.Key == l.config.Per {
			k.value = attr.Value.String()
		}
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	r := l.kinds[k]
	if r == nil {
		if len(l.kinds) == maxKinds {
			clear(l.kinds)
		}
		r = &repeats{limiter: rate.NewLimiter(rate.Every(l.config.Interval), l.config.Burst)}
		l.kinds[k] = r
	}
	if !r.limiter.Allow() {
		r.suppressed++
		return 0, false
	}
	suppressed = r.suppressed
	r.suppressed = 0
	return suppressed, true
}

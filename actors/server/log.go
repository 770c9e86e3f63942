package server

import (
	"log/slog"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"
)

// A limitedLog writes warningBurst warnings, and then one per warningInterval.
const (
	warningBurst    = 5
	warningInterval = 10 * time.Second
)

// A limitedLog logs warnings that any client can cause. Each record says how many were suppressed
// since the previous one.
type limitedLog struct {
	logger     *slog.Logger
	limiter    *rate.Limiter
	suppressed atomic.Int64
}

func newLimitedLog(logger *slog.Logger) *limitedLog {
	return &limitedLog{logger: logger, limiter: rate.NewLimiter(rate.Every(warningInterval), warningBurst)}
}

func (l *limitedLog) warn(message string, args ...any) {
	if !l.limiter.Allow() {
		l.suppressed.Add(1)
		return
	}
	suppressed := l.suppressed.Swap(0)
	l.logger.Warn(message, append(args, "suppressed", suppressed)...)
}

// Write logs a line of [http.Server.ErrorLog], such as a failed TLS handshake.
func (l *limitedLog) Write(line []byte) (int, error) {
	l.warn(strings.TrimSpace(string(line)))
	return len(line), nil
}

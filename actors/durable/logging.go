package durable

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
)

const (
	// repeatInterval is the minimum time between two warnings or errors with the same message.
	repeatInterval = 30 * time.Second
	// maxThrottledMessages limits the distinct messages that a throttledLogger remembers.
	maxThrottledMessages = 256
)

// A throttledLogger drops records that repeat a recent message. It is safe for concurrent use.
type throttledLogger struct {
	out *slog.Logger

	mu       sync.Mutex
	messages map[string]repeats
}

type repeats struct {
	logged     time.Time
	suppressed int
}

func (l *throttledLogger) log(level slog.Level, message string, args ...any) {
	l.mu.Lock()
	defer l.mu.Unlock()
	r := l.messages[message]
	if time.Since(r.logged) < repeatInterval {
		r.suppressed++
		l.messages[message] = r
		return
	}
	if l.messages == nil || len(l.messages) == maxThrottledMessages {
		l.messages = make(map[string]repeats)
	}
	l.messages[message] = repeats{logged: time.Now()}
	if r.suppressed > 0 {
		args = append(args, "suppressed", r.suppressed)
	}
	l.out.Log(context.Background(), level, message, args...)
}

// raftLogger returns a logger that forwards to the engine's.
func (j *Journal) raftLogger() hclog.Logger {
	logger := hclog.NewInterceptLogger(&hclog.LoggerOptions{Name: "raft", Output: io.Discard, Level: hclog.Off})
	logger.RegisterSink(logSink{j})
	return logger
}

// A logSink implements hclog.SinkAdapter. It demotes Raft's routine messages to the debug level,
// and throttles the others, which Raft repeats several times a second while a member is down.
type logSink struct{ journal *Journal }

func (s logSink) Accept(_ string, level hclog.Level, message string, raftArgs ...any) {
	var args []any
	for _, arg := range raftArgs {
		switch v := arg.(type) {
		case hclog.Format:
			arg = fmt.Sprintf(v[0].(string), v[1:]...)
		case fmt.Stringer:
			arg = fmt.Sprint(v)
		}
		args = append(args, arg)
	}

	j := s.journal
	message = "raft: " + message
	switch {
	case j.ctx.Err() != nil: // connections break during shutdown
		j.logger.Debug(message, args...)
	case level >= hclog.Error:
		j.throttled.log(slog.LevelError, message, args...)
	case level == hclog.Warn && j.options.Cluster != nil: // a single server warns of its own election
		j.throttled.log(slog.LevelWarn, message, args...)
	default:
		j.logger.Debug(message, args...)
	}
}

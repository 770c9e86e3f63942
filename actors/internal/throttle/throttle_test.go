package throttle

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestRepeatedWarningsAreCounted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		config := Config{Level: slog.LevelWarn, Burst: 1, Interval: 30 * time.Second}
		logger := Logger(slog.New(slog.NewTextHandler(&log, nil)), config)
		for range 7 {
			logger.Info("info")
			logger.Warn("warning")
			logger.Error("error")
			time.Sleep(10 * time.Second)
		}
		for text, want := range map[string]int{"=info": 7, "=warning": 3, "=error": 3, "=warning suppressed=2\n": 2} {
			if got := strings.Count(log.String(), text); got != want {
				t.Errorf("got %d lines with %q, want %d", got, text, want)
			}
		}
	})
}

func TestRememberedMessagesAreBounded(t *testing.T) {
	logger := Logger(slog.New(slog.NewTextHandler(new(strings.Builder), nil)), Config{Burst: 1, Interval: time.Hour})
	for i := range 2 * maxKinds {
		logger.Warn(fmt.Sprint(i))
	}
	if n := len(logger.Handler().(handler).limits.kinds); n > maxKinds {
		t.Errorf("the logger remembers %d messages", n)
	}
}

func TestInfoIsThrottledPerValueAndAcrossDerivedLoggers(t *testing.T) {
	var log strings.Builder
	logger := Logger(slog.New(slog.NewTextHandler(&log, nil)), Config{Burst: 2, Interval: time.Hour, Per: "user"})
	for i := range 5 {
		logger.Info("event", "user", "a", "i", i)
		logger.With("i", i).Info("event", "user", "b")
		logger.WithGroup("group").Info("event", "user", "c")
	}
	for _, text := range []string{"user=a", "user=b", "user=c"} {
		if got := strings.Count(log.String(), text); got != 2 {
			t.Errorf("got %d lines with %q, want 2", got, text)
		}
	}
}

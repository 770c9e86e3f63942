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
		logger := Logger(slog.New(slog.NewTextHandler(&log, nil)), 1, 30*time.Second)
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
	logger := Logger(slog.New(slog.NewTextHandler(new(strings.Builder), nil)), 1, time.Hour)
	for i := range 2 * maxMessages {
		logger.Warn(fmt.Sprint(i))
	}
	if n := len(logger.Handler().(*handler).messages); n > maxMessages {
		t.Errorf("the logger remembers %d messages", n)
	}
}

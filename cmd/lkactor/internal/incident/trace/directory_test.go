package trace

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/leasekeeper/lkactor/sequencer/history"
)

func TestHourOfTwoDaysReadsFewFiles(t *testing.T) {
	const hours = 48
	dir := t.TempDir()
	for hour := range hours {
		start := time.Duration(hour) * time.Hour
		end := start + time.Hour
		text := fmt.Sprintf(`{"lkactor":3}
{"engine":{"clusterVersion":1,"epoch":"2026-03-01T00:00:00Z","applied":%d,"time":%d}}
{"time":%d,"tick":{}}
`, hour, start, end)
		name := history.FileName(uint64(hour + 1))
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}

	const step = 97 // minutes, so that each period begins at a different point within its file
	for minute := 0; minute <= (hours-1)*60; minute += step {
		log, err := NewDirectory(dir)
		if err != nil {
			t.Fatal(err)
		}
		log.From = time.Date(2026, 3, 1, 0, minute, 0, 0, time.UTC)
		log.To = log.From.Add(time.Hour)
		var read int
		log.Progress = func(int, int) { read++ }
		err = log.Run(t.Context(), func(e *Event) error { return fmt.Errorf("unexpected event: %s", e) })
		if err != nil || read > 3 || log.Last.Wall.Before(log.To) {
			t.Errorf("from %v: read %d files up to %s, error %v", log.From, read, log.Last, err)
		}
	}
}

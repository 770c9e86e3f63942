package logqueue

import (
	"fmt"
	"log/slog"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/leasekeeper/lkactor/actors/testutil/logtest"
)

// A slowLog takes the same time for each line.
type slowLog struct {
	logtest.Buffer
	delay time.Duration
}

func (l *slowLog) Write(line []byte) (int, error) {
	time.Sleep(l.delay)
	return l.Buffer.Write(line)
}

func TestQueue(t *testing.T) {
	const records = maxPending + 11 // one is being written, and ten do not fit
	const dropped = `msg="dropped log records" a=1 g.count=10`
	for name, c := range map[string]struct {
		patience, delay time.Duration
		wantWait        time.Duration
		wantWritten     int
	}{
		"working":     {time.Second, time.Millisecond, records * time.Millisecond, records},
		"stalled":     {time.Second, time.Hour, time.Second, maxPending + 1},
		"no patience": {0, time.Millisecond, 0, maxPending + 1},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				out := &slowLog{delay: c.delay}
				q := New(c.patience)
				log := q.Logger(slog.New(slog.NewTextHandler(out, nil))).With("a", 1).WithGroup("g")
				start := time.Now()
				for i := range records {
					log.Info("line", "n", i)
				}
				if waited := time.Since(start); waited != c.wantWait {
					t.Errorf("logging took %v, want %v", waited, c.wantWait)
				}

				q.Close()
				text := out.String()
				lines := regexp.MustCompile(`g\.n=\d+`).FindAllString(text, -1)
				if len(lines) != c.wantWritten || strings.Contains(text, dropped) != (c.wantWritten < records) {
					t.Errorf("want %d lines and a count of the others, got:\n%s", c.wantWritten, text)
				}
				for i, line := range lines {
					if line != fmt.Sprint("g.n=", i) {
						t.Fatalf("line %d has %s", i, line)
					}
				}

				log.Info("too late")
				q.Flush(2 * c.delay)
				if out.String() != text {
					t.Error("a record was written after Close")
				}
			})
		})
	}
}

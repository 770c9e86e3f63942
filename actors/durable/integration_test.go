//go:build integration

package durable

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"
)

// With the integration tag, the randomized tests run for much longer.
func init() {
	*chaosDuration = 20 * time.Minute
	*kills = 30
	repetitions = 40
}

func TestLogSizeIsBounded(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := start(t, tempDir(t), Options{})
		m.acquire("L")
		m.writeValues(48 << 20)
		info, err := os.Stat(filepath.Join(m.dir, logFile))
		must(t, err)
		if info.Size() > 40<<20 {
			t.Errorf("the log has %d MiB", info.Size()>>20)
		}
	})
}

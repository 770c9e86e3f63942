package job

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestSlowStopNeedsFewSweeps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		sweeps := 0
		for began := time.Now(); time.Since(began) < time.Minute; sweeps++ {
			time.Sleep(sweepPause(began, time.Millisecond))
		}
		if sweeps > 100 {
			t.Errorf("a stop of one minute needs %d sweeps, want at most 100", sweeps)
		}
	})
}

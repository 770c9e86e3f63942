//go:build unix

package guard

import (
	"os"
	"testing"
	"testing/synctest"
	"time"
)

// The wrapper sleeps in simulated time, while the client extends the lease as late as it may: each
// keepalive is sent after a full interval, and takes a hundredth of that.
func TestWrapperSleepsButPassesExtensionsOn(t *testing.T) {
	for _, ttl := range []time.Duration{time.Second, 3 * time.Second, 15 * time.Second, time.Minute, 24 * time.Hour} {
		job := Job{TTL: ttl, Deadline: func() time.Duration { panic("unused") }}
		interval := min(ttl/3, 5*time.Second)
		const keepAlives = 1000
		wakeUps := 0
		for now := interval; now < (keepAlives+1)*interval; wakeUps++ {
			lastSent := (now - interval/100).Truncate(interval)
			stopAt := lastSent + ttl - StopTime(ttl)
			now += job.sleepTime(stopAt - now)
			// A pause may begin just before the wrapper wakes up.
			if stopAt-now < ttl/4 {
				t.Fatalf("TTL %v: the job would not survive a pause of %v", ttl, stopAt-now)
			}
		}
		if limit := keepAlives * (3 + int(interval/time.Second)); wakeUps > limit {
			t.Errorf("TTL %v: %d wake-ups for %d keepalives, want at most %d", ttl, wakeUps, keepAlives, limit)
		}
	}
}

func TestGuardSleepsUntilTheJobMustStop(t *testing.T) {
	for name, test := range map[string]struct {
		guard guard
		want  time.Duration
	}{
		// After a suspension, the guard sleeps for the rest of this time before it reads the clock.
		"distant stop": {guard{stopAt: 2 * time.Hour}, time.Second},
		"near stop":    {guard{stopAt: time.Hour + time.Millisecond}, time.Millisecond},
		"stopping":     {guard{stopAt: time.Minute, result: Result{Lost: true}}, pollInterval},
		"leftovers":    {guard{stopAt: 2 * time.Hour, exitedAt: time.Minute}, pollInterval},
	} {
		test.guard.job = new(processTree)
		if got := test.guard.sleepTime(time.Hour); got != test.want {
			t.Errorf("%s: the guard sleeps for %v, want %v", name, got, test.want)
		}
	}
}

// The wrapper calls Deadline each time it wakes up. Its timer never fires here, because the clock
// of a bubble stands still while a goroutine reads from a socket.
func TestLossWakesTheWrapperOnce(t *testing.T) {
	self, err := os.FindProcess(os.Getpid())
	if err != nil {
		t.Fatal(err)
	}
	detector := newGroupSignalDetector()
	defer detector.close()
	wrapperEnd, guardEnd := socketPair(t)
	defer time.AfterFunc(time.Minute, func() { reportEnd(t, guardEnd, Result{}) }).Stop()

	synctest.Test(t, func(t *testing.T) {
		lost := make(chan struct{})
		close(lost)
		calls := 0
		job := Job{Lost: lost, TTL: time.Hour, Deadline: func() time.Duration {
			calls++
			if calls == 2 {
				reportEnd(t, guardEnd, Result{})
			}
			return never
		}}
		job.supervise(self, wrapperEnd, nil, detector)
		if calls != 2 {
			t.Errorf("the wrapper read the deadline %d times, want at the start and after the loss", calls)
		}
	})
}

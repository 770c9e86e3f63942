//go:build unix

package guard

import (
	"os"
	"os/signal"
	"runtime"
	"testing"
	"time"
)

// TestMain also acts as the guard.
func TestMain(m *testing.M) {
	if len(os.Args) < 2 || os.Args[1] != "guard" {
		os.Exit(m.Run())
	}
	go func() {
		for range time.Tick(50 * time.Millisecond) {
			runtime.GC() // as during a long job; a finalizer must not close the connection
		}
	}()
	if err := Main(os.Args[2:]); err != nil {
		panic(err)
	}
}

// runScript runs a job whose TTL is an hour and whose lease always has the given time left.
func runScript(t *testing.T, script string, left time.Duration) Result {
	job := Job{
		Args:     []string{"sh", "-c", script},
		Env:      os.Environ(),
		TTL:      time.Hour,
		Deadline: func() time.Duration { return Now() + left },
	}
	defer signal.Reset()
	result, err := job.Run(CatchSignals(t.Context()))
	if err != nil {
		t.Fatal(err)
	}
	return result
}

func TestJobDoesNotStartOnExpiringLease(t *testing.T) {
	if got := runScript(t, "true", time.Minute); !got.Lost || got.StartError == "" {
		t.Errorf("got %+v, want a job that never started", got)
	}
}

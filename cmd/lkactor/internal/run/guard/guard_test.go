//go:build unix

package guard

import (
	"os"
	"os/signal"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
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

// runUntilReady runs a job whose TTL is an hour. Its lease has the full TTL left until the job has
// written to the file $READY, and from then on the given time.
func runUntilReady(t *testing.T, script string, left time.Duration) (result Result, ready string) {
	file := filepath.Join(t.TempDir(), "ready")
	deadline := func() time.Duration {
		if data, _ := os.ReadFile(file); len(data) > 0 {
			return Now() + left
		}
		return Now() + time.Hour
	}
	job := Job{
		Args:     []string{"sh", "-c", script},
		Env:      append(os.Environ(), "READY="+file),
		TTL:      time.Hour,
		Deadline: deadline,
	}
	defer signal.Reset()
	result, err := job.Run(CatchSignals(t.Context()))
	if err != nil {
		t.Fatal(err)
	}
	data, _ := os.ReadFile(file)
	return result, strings.TrimSpace(string(data))
}

// The jobs below end by themselves after 20 s, so that a broken guard fails the test.

func TestJobGetsSIGTERMWithAThirdLeft(t *testing.T) {
	const script = `trap 'exit 7' TERM; echo ready >"$READY"; sleep 20 & wait`
	got, _ := runUntilReady(t, script, 19*time.Minute)
	if got != (Result{Code: 7, Lost: true}) {
		t.Errorf("got %+v, want a lost job that handled SIGTERM", got)
	}
}

func TestJobRunsWithMoreThanAThirdLeft(t *testing.T) {
	got, _ := runUntilReady(t, `echo ready >"$READY"; sleep 0.5`, 21*time.Minute)
	if got != (Result{}) {
		t.Errorf("got %+v, want success", got)
	}
}

func TestJobAndDescendantsGetSIGKILLWithASixthLeft(t *testing.T) {
	const script = `trap '' TERM; (sleep 20; echo survived >>"$READY") & echo ready >"$READY"; wait`
	got, ready := runUntilReady(t, script, 9*time.Minute)
	if got != (Result{Code: 128 + int(syscall.SIGKILL), Lost: true}) || ready != "ready" {
		t.Errorf("got %+v and %q, want a killed job without survivors", got, ready)
	}
}

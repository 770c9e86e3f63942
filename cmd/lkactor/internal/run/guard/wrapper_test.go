//go:build unix

package guard

import (
	"encoding/json"
	"errors"
	"os"
	"syscall"
	"testing"
	"time"
)

func socketPair(t *testing.T) (wrapperEnd, guardEnd *os.File) {
	fds, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM, 0)
	if err != nil {
		t.Fatal(err)
	}
	wrapperEnd = os.NewFile(uintptr(fds[0]), "wrapper")
	guardEnd = os.NewFile(uintptr(fds[1]), "guard")
	t.Cleanup(func() {
		wrapperEnd.Close()
		guardEnd.Close()
	})
	return wrapperEnd, guardEnd
}

// reportEnd plays a guard whose job has ended.
func reportEnd(t *testing.T, guardEnd *os.File, result Result) {
	const pid = 0
	encoder := json.NewEncoder(guardEnd)
	if err := errors.Join(encoder.Encode(pid), encoder.Encode(result)); err != nil {
		t.Error(err)
	}
}

// A guard that was stalled has missed extensions, so only the wrapper can tell whether the job has
// ended in time. The test plays a guard that reads no update.
func TestWrapperDecidesWhetherJobEndedLate(t *testing.T) {
	self, err := os.FindProcess(os.Getpid())
	if err != nil {
		t.Fatal(err)
	}
	detector := newGroupSignalDetector()
	defer detector.close()
	deadline := Now() + time.Hour
	job := Job{TTL: time.Hour, Deadline: func() time.Duration { return deadline }}

	for endedAt, want := range map[time.Duration]bool{deadline - 1: false, deadline: true} {
		wrapperEnd, guardEnd := socketPair(t)
		reportEnd(t, guardEnd, Result{EndedAt: endedAt, Late: !want})
		if got := job.supervise(self, wrapperEnd, nil, detector).Late; got != want {
			t.Errorf("Late = %v for a job that ended %v before the deadline, want %v", got, deadline-endedAt, want)
		}
	}
}

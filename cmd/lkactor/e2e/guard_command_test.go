//go:build linux && integration

package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"
)

// The parent is gone before the program is loaded, and was in a Unix session of its own.
func TestGuardStartsNoJobForADeadParent(t *testing.T) {
	t.Parallel()
	sh := newShell(t)
	sh.write("parent", `(while [ -e /proc/$$ ]; do sleep 0.01; done; exec nohup lkactor guard -- echo ran) &`)
	sh.run("setsid -w sh parent", 0, "^lkactor: killed or skipped the command, because the parent process has ended.*\n$")
}

// A Go scheduler starts its jobs from threads that can end at any time.
func TestGuardOutlivesTheThreadThatStartedIt(t *testing.T) {
	t.Parallel()
	sh := newShell(t)
	var job *process
	var thread int
	for thread == 0 {
		ended := make(chan struct{})
		go func() {
			defer close(ended)
			runtime.LockOSThread() // the thread ends with this goroutine, unless it is the main one
			if syscall.Gettid() != os.Getpid() {
				thread = syscall.Gettid()
				job = sh.start("lkactor guard -- sh -c 'echo started; cat; sleep 0.5'")
				job.await("started")
			}
		}()
		<-ended
	}
	await(t, "no such file", func() string {
		_, err := os.Stat(fmt.Sprint("/proc/self/task/", thread))
		return fmt.Sprint(err)
	})
	job.finish(0, "^started\n$")
}

// countWakeUps returns how often the threads of a process have gone to sleep.
func countWakeUps(t *testing.T, pid string) (total int) {
	threads, err := filepath.Glob("/proc/" + pid + "/task/*/status")
	if len(threads) == 0 {
		t.Fatalf("process %s has no threads: %v", pid, err)
	}
	for _, thread := range threads {
		status, _ := os.ReadFile(thread)
		_, value, _ := strings.Cut(string(status), "\nvoluntary_ctxt_switches:")
		var count int
		_, _ = fmt.Sscan(value, &count)
		total += count
	}
	return total
}

// Each time a Go program wakes up, several of its threads do, and on a busy machine they do so more
// often. One quiet second therefore suffices.
func TestWrapperAndGuardSleep(t *testing.T) {
	const maxWakeUps = 15
	sh, _ := newServer(t)
	for _, wrapper := range []string{"lkactor run --lock a", "lkactor guard"} {
		job := sh.start(wrapper + ` -- sh -c 'echo "guard $PPID."; cat'`)
		for _, pid := range []string{fmt.Sprint(job.cmd.Process.Pid), job.await(`guard (\d+)\.`)} {
			await(t, "^quiet", func() string {
				before := countWakeUps(t, pid)
				time.Sleep(time.Second)
				if n := countWakeUps(t, pid) - before; n > maxWakeUps {
					return fmt.Sprintf("%s: process %s woke up %d times in a second", wrapper, pid, n)
				}
				return "quiet"
			})
		}
		job.finish(0, "")
	}
}

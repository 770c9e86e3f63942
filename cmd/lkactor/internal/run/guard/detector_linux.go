//go:build !portableguard

package guard

import (
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// The wrapper shares the caller's process group with the job, and must forward to the job only the
// signals that the job has not received itself.

const (
	// broadcastDelay is how long to wait for a signal to reach the detector too. Some senders, such
	// as systemd and timeout(1), signal processes one by one.
	broadcastDelay = 20 * time.Millisecond
	// For mergeWindow after a signal has gone to the whole group, the same signal to the wrapper
	// counts as a duplicate and is not forwarded.
	mergeWindow = 500 * time.Millisecond
)

// A groupSignalDetector distinguishes signals to the process group from signals to the wrapper
// alone. The job receives the former directly, so forwarding them would deliver Ctrl-C twice.
//
// The kernel does not tell a process how a signal was addressed. The detector therefore runs a
// separate process in the same group. It blocks all signals, so any signal to the group stays
// pending and shows in /proc. That process is an idle cat(1), because a Go program cannot keep
// signals blocked. If cat is not installed, every signal is forwarded.
type groupSignalDetector struct {
	cat       *exec.Cmd // or nil
	seen      map[syscall.Signal]time.Time
	unclaimed uint64 // group signals that the wrapper has yet to handle
}

func newGroupSignalDetector() *groupSignalDetector {
	return &groupSignalDetector{cat: startCat(), seen: make(map[syscall.Signal]time.Time)}
}

func (d *groupSignalDetector) close() { stopCat(d.cat) }

// justSaw reports whether s, which the wrapper has just received, went to the whole group.
func (d *groupSignalDetector) justSaw(s syscall.Signal) bool {
	since := time.Now().Add(-mergeWindow)
	bit := signalBit(s)
	check := func() bool {
		d.collect()
		return d.unclaimed&bit != 0 || d.seen[s].After(since)
	}
	if !check() {
		time.Sleep(broadcastDelay)
	}
	toGroup := check()
	d.unclaimed &^= bit
	return toGroup
}

// saw reports whether s has ever gone to the whole group.
func (d *groupSignalDetector) saw(s syscall.Signal) bool {
	d.collect()
	return !d.seen[s].IsZero()
}

// collect records the signals that are pending on the cat process, and clears them by replacing
// that process. The new process starts before the old one stops, so no signal is missed.
func (d *groupSignalDetector) collect() {
	old := d.cat
	if pendingSignals(old) == 0 {
		return
	}
	d.cat = startCat()
	pending := pendingSignals(old)
	stopCat(old)
	d.unclaimed |= pending
	for s := syscall.Signal(1); s <= maxSignal; s++ {
		if pending&signalBit(s) != 0 {
			d.seen[s] = time.Now()
		}
	}
}

// startCat returns a process that has all signals blocked and exits with the wrapper, or nil.
func startCat() *exec.Cmd {
	runtime.LockOSThread() // a child inherits the signal mask of the thread that starts it
	defer runtime.UnlockOSThread()
	var all, previous unix.Sigset_t
	for i := range all.Val {
		all.Val[i] = ^all.Val[i] // sets every bit; the size of a word depends on the architecture
	}
	_ = unix.PthreadSigmask(unix.SIG_SETMASK, &all, &previous)
	defer func() { _ = unix.PthreadSigmask(unix.SIG_SETMASK, &previous, nil) }()

	for _, name := range []string{"/bin/cat", "cat"} {
		cat := exec.Command(name)
		if _, err := cat.StdinPipe(); err != nil {
			continue
		}
		if err := cat.Start(); err != nil {
			continue
		}
		return cat
	}
	return nil
}

func stopCat(cat *exec.Cmd) {
	if cat != nil {
		_ = cat.Process.Kill()
		_ = cat.Wait()
	}
}

// signalBit returns the bit that stands for s in a signal mask.
func signalBit(s syscall.Signal) uint64 { return 1 << (s - 1) }

// pendingSignals returns the mask of the signals that are pending on cat, which may be nil.
func pendingSignals(cat *exec.Cmd) (mask uint64) {
	if cat != nil {
		status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", cat.Process.Pid))
		_, value, _ := strings.Cut(string(status), "ShdPnd:")
		_, _ = fmt.Sscanf(value, "%x", &mask)
	}
	return mask
}

//go:build unix && (!linux || portableguard)

package guard

import (
	"errors"
	"io"
	"os"
	"os/exec"
	"syscall"

	"golang.org/x/sys/unix"
)

// A witness is an idle cat(1) in the job's process group. Ctrl-C reaches only that group, and the
// job may catch it and exit with 0, but the witness dies of it. The zero value has no process.
type witness struct {
	pid     int
	process *os.Process
	input   io.Closer
}

// startWitness returns the zero value if cat is not installed or the group has ended.
func startWitness(group int) witness {
	cat := exec.Command("/bin/cat")
	cat.Dir = "/" // SIGQUIT must not leave a core file among the job's files
	cat.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pgid: group}
	input, err := cat.StdinPipe()
	if err != nil {
		return witness{}
	}
	if err := cat.Start(); err != nil {
		return witness{}
	}
	return witness{pid: cat.Process.Pid, process: cat.Process, input: input}
}

// dismiss ends the witness, and returns how it has ended.
func (w *witness) dismiss() (status unix.WaitStatus) {
	if w.pid == 0 {
		return 0
	}
	defer w.release()
	_ = w.input.Close()
	for {
		_ = syscall.Kill(w.pid, syscall.SIGCONT) // it may have been stopped with the group
		_, err := unix.Wait4(w.pid, &status, unix.WUNTRACED, nil)
		if errors.Is(err, unix.EINTR) {
			continue
		}
		if err != nil || status.Exited() || status.Signaled() {
			return status
		}
	}
}

// release frees the resources of a witness that has been reaped.
func (w *witness) release() {
	_ = w.input.Close()
	_ = w.process.Release()
	*w = witness{}
}

//go:build linux

package harness

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"time"
)

// Loopback returns a random address in 127.0.0.0/8. A server with an address of its own can use
// fixed ports, because no other program will take them while the server restarts.
func Loopback() string {
	return fmt.Sprintf("127.%d.%d.%d", 1+rand.N(254), rand.N(256), 1+rand.N(254))
}

// Command is like exec.CommandContext, but the process is also killed when this one dies.
func Command(ctx context.Context, name string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL, Setpgid: true}
	return cmd
}

// A Process is a server that can be restarted. Start must not run concurrently with other methods.
type Process struct {
	Args []string // the program and its arguments
	Log  string   // the file to which its output is appended
	// Prepare, if set, can change the command before each start.
	Prepare func(*exec.Cmd)

	cmd    *exec.Cmd
	exited chan struct{}
}

// Start starts the process without waiting until it is ready.
func (p *Process) Start() error {
	out, err := os.OpenFile(p.Log, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	defer out.Close()
	cmd := Command(context.Background(), p.Args[0], p.Args[1:]...)
	exited := make(chan struct{})
	cmd.Stdout = out
	cmd.Stderr = out
	if p.Prepare != nil {
		p.Prepare(cmd)
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	p.cmd = cmd
	p.exited = exited
	go func() {
		_ = cmd.Wait() // Stop checks the status
		close(exited)
	}()
	return nil
}

// Running reports whether the process has started and not yet exited.
func (p *Process) Running() bool {
	select {
	case <-p.exited:
		return false
	default:
		return p.cmd != nil
	}
}

// PID returns the ID of a started process.
func (p *Process) PID() int { return p.cmd.Process.Pid }

// Signal sends a signal to a started process, unless it has exited.
func (p *Process) Signal(sig os.Signal) { _ = p.cmd.Process.Signal(sig) }

// Kill sends SIGKILL if the process is running, and waits for it to exit.
func (p *Process) Kill() {
	if p.Running() {
		p.Signal(syscall.SIGKILL)
		<-p.exited
	}
}

// Stop sends SIGTERM and returns an error unless the process exits with status 0.
func (p *Process) Stop() error {
	p.Signal(syscall.SIGTERM)
	select {
	case <-p.exited:
	case <-time.After(Timeout):
		return fmt.Errorf("the server is still running %v after SIGTERM; see %s", Timeout, p.Log)
	}
	if !p.cmd.ProcessState.Success() {
		return fmt.Errorf("SIGTERM ended the server with %v; see %s", p.cmd.ProcessState, p.Log)
	}
	return nil
}

// Memory is the resident memory of a process in MiB.
type Memory struct {
	Current   float64 // including mapped files, such as the program
	Peak      float64 // the highest value of Current
	Anonymous float64 // the part of Current that the kernel cannot drop
}

// Memory returns the memory use of a started process, or an error if it has exited.
func (p *Process) Memory() (m Memory, err error) {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.cmd.Process.Pid))
	if err != nil {
		return m, fmt.Errorf("the server has exited; see %s: %w", p.Log, err)
	}
	for name, field := range map[string]*float64{"VmRSS:": &m.Current, "VmHWM:": &m.Peak, "RssAnon:": &m.Anonymous} {
		_, value, _ := strings.Cut(string(status), name)
		if _, err := fmt.Sscan(value, field); err != nil {
			return m, fmt.Errorf("reading %s %w", name, err)
		}
		*field /= 1024
	}
	return m, nil
}

// Usage is what a process has used since it started.
type Usage struct {
	CPU          time.Duration // in user and kernel mode
	WrittenBytes int64         // to storage
}

// Usage returns the usage of a started process, or an error if it has exited.
func (p *Process) Usage() (u Usage, err error) {
	dir := fmt.Sprint("/proc/", p.cmd.Process.Pid)
	stat, err := os.ReadFile(dir + "/stat")
	if err != nil {
		return u, fmt.Errorf("the server has exited; see %s: %w", p.Log, err)
	}
	counters, err := os.ReadFile(dir + "/io")
	if err != nil {
		return u, fmt.Errorf("the server has exited; see %s: %w", p.Log, err)
	}

	// The times are the 12th and 13th fields after the program's name, in ticks of 10 ms.
	const tick = 10 * time.Millisecond
	_, afterName, _ := strings.CutLast(string(stat), ")")
	fields := strings.Fields(afterName)
	var user, kernel time.Duration
	_, err = fmt.Sscan(fields[11]+" "+fields[12], &user, &kernel)
	if err != nil {
		return u, fmt.Errorf("reading %s/stat: %w", dir, err)
	}
	u.CPU = (user + kernel) * tick

	_, written, _ := strings.Cut(string(counters), "\nwrite_bytes:")
	_, err = fmt.Sscan(written, &u.WrittenBytes)
	if err != nil {
		return u, fmt.Errorf("reading %s/io: %w", dir, err)
	}
	return u, nil
}

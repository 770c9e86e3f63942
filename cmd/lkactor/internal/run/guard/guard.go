//go:build unix

package guard

import (
	"encoding/json"
	"errors"
	"os"
	"os/signal"
	"runtime"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// This file is the guard process, the parent of the job.

const (
	// The job gets SIGTERM when its lease has TTL/termFraction left, and SIGKILL when it has
	// TTL/killFraction left. The time after SIGKILL is a safety margin for a busy machine.
	termFraction = 3
	killFraction = 6
	// pollInterval is how often the guard reads the clock. The guard polls because a timer would
	// stop while the machine is suspended.
	pollInterval = 20 * time.Millisecond
	// Processes that outlive the job's main process get SIGTERM after leftoverDelay, which lets a
	// logger flush its input, and SIGKILL at most leftoverGrace later.
	leftoverDelay = time.Second
	leftoverGrace = 5 * time.Second
)

// StopTime returns how long before its lease expires a job gets SIGTERM.
func StopTime(ttl time.Duration) time.Duration { return ttl / termFraction }

// Main is the guard process. A program that uses [Job.Run] must call Main with the remaining
// arguments when its first argument is "guard". Main returns once the whole job has ended.
func Main(args []string) error {
	errUsage := errors.New("guard is an internal command; use lkactor run")
	if len(args) < 3 {
		return errUsage
	}
	fd, fdErr := strconv.Atoi(args[0])
	ttl, ttlErr := time.ParseDuration(args[1])
	if fdErr != nil || ttlErr != nil {
		return errUsage
	}

	runtime.LockOSThread() // the job is killed when the thread that started it exits
	becomeSubreaper()
	caught := catchForwarded()
	discard(syscall.SIGTSTP, syscall.SIGTTIN, syscall.SIGTTOU)
	syscall.CloseOnExec(fd)
	conn := os.NewFile(uintptr(fd), "wrapper")

	// Write errors can be ignored. A write fails only if the wrapper is gone, and in that case
	// updates is closed.
	ready := []byte{0}
	_, _ = conn.Write(ready)
	updates := readUpdates(conn)
	first, ok := <-updates
	if !ok {
		return nil
	}

	g := &guard{ttl: ttl, deadline: first.Deadline}
	out := json.NewEncoder(conn)
	running := g.start(args[2:], caught)
	if running {
		_ = out.Encode(g.job.pid)
		g.wait(updates)
	} else {
		_ = out.Encode(0)
	}
	_ = out.Encode(g.result)
	return nil
}

func readUpdates(conn *os.File) <-chan update {
	updates := make(chan update)
	go func() {
		defer close(updates)
		decoder := json.NewDecoder(conn)
		var u update
		for {
			if err := decoder.Decode(&u); err != nil {
				return
			}
			updates <- u
		}
	}()
	return updates
}

// A guard is the state of the guard process. All times are on the clock of Now.
type guard struct {
	ttl      time.Duration
	deadline time.Duration
	group    int // the caller's process group
	job      *processTree
	children chan os.Signal // SIGCHLD
	result   Result
	exitedAt time.Duration // when the job's main process ended, or zero

	// These record which processes have been sent SIGTERM. Many programs skip their cleanup if they
	// receive it twice.
	sigtermForwarded   bool
	sigtermSentToGroup bool
	termination        *termination // nil until the guard itself begins to stop the job
}

// start starts the job and reports whether it is running. If not, g.result says why.
func (g *guard) start(args []string, caught <-chan os.Signal) bool {
	if Now() >= g.deadline-StopTime(g.ttl) {
		g.result = Result{Lost: true, StartError: "the lease is about to expire"}
		return false
	}

	g.children = make(chan os.Signal, 1)
	signal.Notify(g.children, syscall.SIGCHLD)
	g.group, _ = unix.Getpgid(os.Getppid())
	missed := len(caught) // signals that went to the group before the job was in it
	var err error
	g.job, err = startTree(args, g.group)
	if err != nil {
		g.result = startFailure(err)
		return false
	}
	for range missed { // later signals arrive as updates
		s := <-caught
		_ = syscall.Kill(g.job.pid, s.(syscall.Signal))
	}
	return true
}

// wait enforces the deadline until the job and its descendants have ended.
func (g *guard) wait(updates <-chan update) {
	ticker := time.NewTicker(pollInterval)
	defer ticker.Stop()
	for {
		select {
		case u, ok := <-updates:
			if ok {
				g.apply(u)
			} else { // the wrapper has died, so stop the job now
				updates = nil
				g.deadline = min(g.deadline, Now()+StopTime(g.ttl))
			}
		case <-g.children:
		case <-ticker.C:
		}

		hasChildren := g.reap()
		alive := g.job.poll(hasChildren)
		if !alive {
			g.result.EndedAt = Now()
			return
		}
		g.enforce()
	}
}

// apply records a deadline and forwards a signal to the main process, unless that has it already.
func (g *guard) apply(u update) {
	// A keepalive may succeed just as the job gets SIGTERM, but that job must still be killed.
	if g.termination == nil || u.Deadline < g.deadline {
		g.deadline = u.Deadline
	}
	if u.Signal != 0 && g.exitedAt == 0 {
		delivered := u.ToGroup && g.inGroup(g.job.pid)
		sentByGuard := u.Signal == syscall.SIGTERM && g.termination != nil
		if !delivered && !sentByGuard {
			_ = syscall.Kill(g.job.pid, u.Signal)
		}
		if u.Signal == syscall.SIGTERM {
			g.sigtermForwarded = true
		}
	}
	if u.Signal == syscall.SIGTERM && u.ToGroup {
		g.sigtermSentToGroup = true
	}
}

func (g *guard) inGroup(pid int) bool {
	group, err := unix.Getpgid(pid)
	return err == nil && group == g.group
}

// reap collects the children that have ended and reports whether any are left. It stops after
// pollInterval, so that a job which keeps forking cannot distract the guard from the deadline.
func (g *guard) reap() (hasChildren bool) {
	for start := Now(); Now()-start < pollInterval; {
		var status unix.WaitStatus
		pid, err := unix.Wait4(-1, &status, unix.WNOHANG|unix.WUNTRACED, nil)
		if pid <= 0 {
			return !errors.Is(err, unix.ECHILD)
		}
		isMain := pid == g.job.pid && g.exitedAt == 0
		if !isMain {
			continue
		}

		switch {
		case status.Stopped():
			g.job.stopped(status.StopSignal())
		case status.Signaled():
			g.exitedAt = Now()
			g.result.Code = 128 + int(status.Signal())
			g.result.Signal = status.Signal()
		default:
			g.exitedAt = Now()
			g.result.Code = status.ExitStatus()
		}
	}
	return true
}

// enforce stops the job if the lease is about to expire. If the job's main process has ended, it
// stops the processes that are left.
func (g *guard) enforce() {
	now := Now()
	termAt := g.deadline - StopTime(g.ttl)
	killAt := g.deadline - g.ttl/killFraction
	if g.exitedAt != 0 {
		termAt = min(termAt, g.exitedAt+leftoverDelay)
		grace := min(StopTime(g.ttl), leftoverGrace)
		killAt = min(killAt, g.exitedAt+leftoverDelay+grace)
	} else if now >= termAt {
		g.result.Lost = true
	}
	switch {
	case now >= killAt:
		if g.exitedAt == 0 {
			_ = syscall.Kill(g.job.pid, syscall.SIGKILL)
		}
		g.job.kill()
	case now >= termAt:
		g.terminate(now, killAt)
	}
}

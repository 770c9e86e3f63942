//go:build linux

package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strconv"

	"golang.org/x/sys/unix"

	"github.com/leasekeeper/lkactor/bench/internal/harness"
)

// A slowCPU confines the servers to one core, which they share with busy loops. The clients get the
// other cores. That lets a benchmark overload the servers without starving the clients on the same
// machine.
type slowCPU struct {
	servers, clients unix.CPUSet
	loops            []*harness.Process
}

func newSlowCPU() (*slowCPU, error) {
	c := new(slowCPU)
	if err := unix.SchedGetaffinity(0, &c.clients); err != nil {
		return nil, os.NewSyscallError("sched_getaffinity", err)
	}
	if c.clients.Count() < 2 {
		return nil, errors.New("slow servers need two cores: one for them, and one for the clients")
	}
	first := 0
	for !c.clients.IsSet(first) {
		first++
	}
	c.servers.Set(first)
	c.clients.Clear(first)
	return c, nil
}

// slowDown slows running servers down. The caller must call stop.
func (c *slowCPU) slowDown(members []*harness.Member, loops int) error {
	for range loops {
		loop := &harness.Process{Args: []string{"sh", "-c", "while :; do :; done"}, Log: os.DevNull, Prepare: ownGroup}
		if err := loop.Start(); err != nil {
			return err
		}
		c.loops = append(c.loops, loop)
		if err := pin(loop.PID(), &c.servers); err != nil {
			return err
		}
	}
	for _, m := range members {
		if err := pin(m.PID(), &c.servers); err != nil {
			return err
		}
	}
	return nil
}

// keepAway moves running workers off the servers' core.
func (c *slowCPU) keepAway(p *pool) error {
	for _, cmd := range p.workers {
		if err := pin(cmd.Process.Pid, &c.clients); err != nil {
			return err
		}
	}
	return nil
}

// stop ends the busy loops.
func (c *slowCPU) stop() {
	for _, loop := range c.loops {
		loop.Kill()
	}
}

// ownGroup starts a command in a new session. With autogroups, Linux divides the CPU among sessions
// first, so a server's share depends neither on its threads nor on the number of workers.
func ownGroup(cmd *exec.Cmd) {
	cmd.SysProcAttr.Setpgid = false // a session implies a process group
	cmd.SysProcAttr.Setsid = true
}

// pin confines all threads of a process to some cores.
func pin(pid int, cores *unix.CPUSet) error {
	for range 2 { // the second pass finds threads that were created during the first
		threads, err := os.ReadDir(fmt.Sprintf("/proc/%d/task", pid))
		if err != nil {
			return err
		}
		for _, thread := range threads {
			id, _ := strconv.Atoi(thread.Name()) // all names are numbers
			err := unix.SchedSetaffinity(id, cores)
			if err != nil && !errors.Is(err, unix.ESRCH) {
				return os.NewSyscallError("sched_setaffinity", err)
			}
		}
	}
	return nil
}

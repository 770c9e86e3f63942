//go:build unix

package sqltest

import (
	"io"
	"os/exec"
	"syscall"
)

// A processGroup is a group of processes that cannot outlive the caller, even if the caller is
// killed. Killing only a server would not be enough, because the scripts with which Galera copies
// data to a new node can then run forever.
//
// The group's leader is a shell that kills the group when its standard input is closed.
type processGroup struct {
	leader *exec.Cmd
	stdin  io.Closer
}

func newProcessGroup() (*processGroup, error) {
	leader := exec.Command("sh", "-c", "read line; kill -s KILL 0")
	leader.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	stdin, err := leader.StdinPipe()
	if err != nil {
		return nil, err
	}
	if err := leader.Start(); err != nil {
		return nil, err
	}
	return &processGroup{leader: leader, stdin: stdin}, nil
}

func (g *processGroup) id() int { return g.leader.Process.Pid }

// kill sends SIGKILL to every process in the group.
func (g *processGroup) kill() {
	g.stdin.Close()
	_ = g.leader.Wait() // reports that the leader has killed itself too
}

//go:build unix && (!linux || portableguard)

package guard

import (
	"context"
	"fmt"
	"maps"
	"os/exec"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// lastListTime limits the search for further groups once the known ones have ended.
const lastListTime = 2 * time.Second

// maxListTime limits how long listing a job's processes may delay its SIGTERM. It is a variable so
// that tests can lengthen it.
var maxListTime = 5 * time.Second

// A groupSet holds the process groups of a job. A program such as timeout(1) starts its own.
type groupSet struct {
	groups map[int]bool
	guard  int            // the ID of the guard, of its group, and of the job's Unix session if it has one
	names  map[int]string // of the processes that were last listed
}

func newGroupSet(job, guard int) groupSet {
	return groupSet{groups: map[int]bool{job: true}, guard: guard}
}

// prune forgets the groups that have ended, before other groups reuse their IDs.
func (s *groupSet) prune() {
	maps.DeleteFunc(s.groups, func(group int, _ bool) bool { return syscall.Kill(-group, 0) != nil })
}

// alive reports whether any group is left, including groups that were unknown so far.
func (s *groupSet) alive() bool {
	s.prune()
	if len(s.groups) == 0 {
		s.list(lastListTime)
		s.prune()
	}
	return len(s.groups) > 0
}

func (s *groupSet) kill() {
	for group := range s.groups {
		_ = syscall.Kill(-group, syscall.SIGKILL)
	}
}

// nameOf returns the name of a process that was last listed, or "".
func (s *groupSet) nameOf(pid int) string { return s.names[pid] }

// list adds the job's new groups to the set, and maps each process of the job to its parent. It
// reports false if the processes cannot be listed in time.
func (s *groupSet) list(timeout time.Duration) (parents map[int]int, ok bool) {
	all := listProcesses(timeout)
	for _, p := range all {
		if session, err := unix.Getsid(p.pid); err == nil && session == s.guard && p.group != s.guard {
			s.groups[p.group] = true
		}
	}

	parents = make(map[int]int)
	s.names = make(map[int]string)
	// A child can precede its parent in the list, so repeat until a pass finds nothing new.
	for found := -1; found < len(parents); {
		found = len(parents)
		for _, p := range all {
			if _, parentInJob := parents[p.parent]; parentInJob && p.group == p.pid {
				s.groups[p.group] = true
			}
			if s.groups[p.group] {
				parents[p.pid] = p.parent
				s.names[p.pid] = p.name
			}
		}
	}
	return parents, len(all) > 0
}

type process struct {
	pid, parent, group int
	name               string
}

// listProcesses returns the processes of this machine, which only ps(1) can list on all systems. It
// returns nil if ps fails or exceeds the timeout.
func listProcesses(timeout time.Duration) (all []process) {
	// The guard must not miss its deadline, and even a ps that is killed may take long to end.
	ctx, cancel := context.WithTimeout(context.Background(), min(timeout, maxListTime))
	defer cancel()
	listing := make(chan []byte, 1)
	go func() {
		out, _ := exec.CommandContext(ctx, "ps", "-A", "-o", "pid=", "-o", "ppid=", "-o", "pgid=", "-o", "ucomm=").Output()
		listing <- out
	}()
	var out []byte
	select {
	case out = <-listing:
	case <-ctx.Done():
	}

	for line := range strings.Lines(string(out)) {
		var p process
		if _, err := fmt.Sscan(line, &p.pid, &p.parent, &p.group); err == nil {
			p.name = strings.Join(strings.Fields(line)[3:], " ")
			all = append(all, p)
		}
	}
	return all
}

// killGroups kills a job whose guard has died. job is zero if the guard has not reported it.
func killGroups(job, guard int) {
	s := newGroupSet(job, guard)
	delete(s.groups, 0)
	// Killing the job first would hide the groups of its descendants, so freeze it during the search.
	for group := range s.groups {
		_ = syscall.Kill(-group, syscall.SIGSTOP)
	}
	s.list(lastListTime)
	// The loop is bounded because zombies stay in a group if nothing reaps them.
	for limit := Now() + leftoverGrace; Now() < limit && s.alive(); {
		s.kill()
		time.Sleep(time.Millisecond)
	}
}

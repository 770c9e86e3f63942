//go:build unix

package guard

import (
	"slices"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/escape"
)

// This file decides how long a job's leftovers may run. A leftover is a process that outlives the
// job's main process. After a success, the guard waits for the leftovers that may be doing part of
// the work, such as the xz in "tee >(xz)", for which a shell does not wait.

const (
	// Leftovers get SIGTERM after leftoverDelay, which lets a logger flush its input. The delay starts
	// again whenever the guard finds work to wait for. SIGKILL follows after two grace periods, or
	// leftoverGrace if that is shorter.
	leftoverDelay = time.Second
	// maxNamed limits how many processes are looked up for [Result.LeftoverNames], because that delays
	// their SIGTERM.
	maxNamed = 8
)

// leftoverGrace limits the time from SIGTERM to SIGKILL for leftovers. It is a variable so that
// tests can lengthen it.
var leftoverGrace = 5 * time.Second

// A leftoverWait is the state of the guard's wait for leftovers.
type leftoverWait struct {
	limit   time.Duration // see [Job.LeftoverWait]
	elapsed time.Duration // from the main process's exit until the wait was last extended
	checked bool          // the guard has looked for work at least once
	working bool          // it found some the last time
}

// leftoversStopAt returns when the leftovers get SIGTERM, unless the wait is extended.
func (g *guard) leftoversStopAt() time.Duration {
	return g.exitedAt + g.leftovers.elapsed + leftoverDelay
}

// awaitLeftovers extends the wait while leftovers may be working. It looks for work when the main
// process has succeeded, and again whenever the leftovers are about to be stopped.
func (g *guard) awaitLeftovers(now time.Duration) {
	w := &g.leftovers
	succeeded := g.exitedAt != 0 && g.result.Code == 0
	stopping := g.result.Lost || g.result.StoppedLeftovers
	due := now >= g.leftoversStopAt()
	needsCheck := !w.checked || (w.working && due)
	if w.limit == 0 || !succeeded || stopping || !needsCheck {
		return
	}
	if !w.checked {
		g.result.Awaited = !g.result.Interrupted
		w.checked = true
	}

	parents := g.job.processes(g.listTime(now))
	workers, sleeps := g.classify(parents)
	// The job is alive, so an empty list has missed a process that replaced another.
	w.working = len(workers) > 0 || len(parents) == 0
	if !w.working {
		g.result.Awaited = false
		return
	}
	g.result.LeftoverNames = g.namesOf(workers)
	if !due || g.result.Interrupted || now >= g.exitedAt+w.limit {
		return
	}
	w.elapsed = now - g.exitedAt
	for _, pid := range sleeps {
		_ = syscall.Kill(pid, syscall.SIGKILL) // it can keep the pipe to a logger open
	}
}

// classify returns the leftovers that may be working, and each sleep(1) whose script has ended, as
// when a job has killed its watchdog. It omits daemons, which have left the job's Unix session.
func (g *guard) classify(parents map[int]int) (workers, sleeps []int) {
	for pid, parent := range parents {
		_, parentInJob := parents[parent]
		session, err := unix.Getsid(pid)
		switch {
		case err != nil && parentInJob, err == nil && session != g.session:
			continue
		case !parentInJob && g.job.nameOf(pid) == "sleep":
			sleeps = append(sleeps, pid)
		default: // even an orphan that has just ended, because it may have started a successor
			workers = append(workers, pid)
		}
	}
	return workers, sleeps
}

// namesOf returns the distinct names of the maxNamed processes with the lowest IDs, ready to print.
func (g *guard) namesOf(pids []int) []string {
	slices.Sort(pids)
	var names []string
	for _, pid := range pids[:min(len(pids), maxNamed)] {
		if name := g.job.nameOf(pid); name != "" {
			names = append(names, escape.Terminal(name))
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

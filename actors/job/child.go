package job

import (
	"context"
	"maps"
	"path"
	"runtime/debug"
	"slices"
	"strings"
	"time"

	"github.com/asynkron/protoactor-go/actor"
)

const (
	// childName is the same for every child, because persistence identifies an actor by its ID.
	childName = "actor"
	// A worker checks whether leftover actors have stopped at an interval that doubles within this
	// range.
	minPollInterval = time.Millisecond
	maxPollInterval = 100 * time.Millisecond
	// stopGrace is how long leftover actors may take to stop their own children.
	stopGrace = 10 * time.Second
)

// A child is one run of a task's actor. The worker creates it and sends it to the job, which owns
// it until it closes ended or stops the worker.
type child struct {
	ctx   context.Context // the group's; the actor is stopped when it is canceled
	props *actor.Props
	ended chan struct{}

	failure   *PanicError // the first one
	completed bool        // the actor stopped before ctx was canceled
	pid       *actor.PID  // nil unless the actor was spawned
	cleanUp   func()      // set with pid; the worker calls it after the actor has terminated
}

// spawn spawns the actor as a child of job, and reports whether it did.
func (c *child) spawn(job actor.Context) bool {
	if c.ctx.Err() != nil {
		return false
	}
	defer func() {
		// Proto.Actor calls the producer on the parent's goroutine.
		if value := recover(); value != nil {
			c.failure = &PanicError{Value: value, Stack: debug.Stack()}
		}
	}()
	pid, err := job.SpawnNamed(c.props, childName)
	if err != nil {
		c.failure = &PanicError{Value: err}
		return false
	}

	system := job.ActorSystem()
	stopSent := make(chan struct{})
	disarm := context.AfterFunc(c.ctx, func() {
		system.Root.Stop(pid)
		close(stopSent)
	})
	c.pid = pid
	c.cleanUp = func() {
		if !disarm() {
			<-stopSent // a late Stop would reach the next child, which has the same ID
		}
		stopDescendants(system, pid)
		system.ProcessRegistry.Remove(pid) // it is still there if it panicked while it stopped
	}
	return true
}

// stopDescendants stops the actors below one that has been reported as terminated, and waits for
// them. Proto.Actor leaves them running if their parent panics while it stops, or if they belong to
// a router whose parent stops. A router also waits at most 10 s for its routees.
func stopDescendants(system *actor.ActorSystem, ancestor *actor.PID) {
	began := time.Now()
	overdue := false
	for pause := minPollInterval; ; pause = min(2*pause, maxPollInterval) {
		left := descendants(system, ancestor)
		if len(left) == 0 {
			return
		}
		if !overdue && time.Since(began) > stopGrace {
			overdue = true
			system.Logger().Warn("a job keeps its locks until these actors have stopped",
				"actors", slices.Sorted(maps.Keys(left)))
		}
		for id, process := range left {
			// A parent stops its own children, but it restarts one that panics while it stops.
			if _, hasParent := left[path.Dir(id)]; !hasParent || overdue {
				go process.Stop(system.NewLocalPID(id)) // it blocks for a router
			}
		}
		time.Sleep(pause)
	}
}

// descendants returns the processes below an actor, by ID. It examines all processes of the system,
// because only an actor itself knows its children.
func descendants(system *actor.ActorSystem, ancestor *actor.PID) map[string]actor.Process {
	prefix := ancestor.Id + "/"
	found := make(map[string]actor.Process)
	for _, shard := range system.ProcessRegistry.LocalPIDs.LocalPIDs {
		shard.IterCb(func(id string, process any) {
			if strings.HasPrefix(id, prefix) {
				found[id] = process.(actor.Process)
			}
		})
	}
	return found
}

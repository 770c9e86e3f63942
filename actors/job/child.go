package job

import (
	"context"
	"runtime/debug"
	"time"

	"github.com/asynkron/protoactor-go/actor"
)

const (
	// childName is the same for every child, because persistence identifies an actor by its ID.
	childName = "actor"
	// routerPollInterval is how often a worker checks whether a router has stopped.
	routerPollInterval = 10 * time.Millisecond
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
	mayBeRouter := !isActor(system, pid)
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
		if mayBeRouter {
			awaitRoutees(system, pid)
		}
		system.ProcessRegistry.Remove(pid) // it is still there if it panicked while it stopped
	}
	return true
}

// awaitRoutees waits until the routees of a router have stopped. A router's PID is a proxy, which
// reports Terminated at once if its parent is stopping, and otherwise after at most 10 s.
func awaitRoutees(system *actor.ActorSystem, router *actor.PID) {
	owner := actor.NewPID(router.Address, router.Id+"/router")
	for isActor(system, owner) {
		time.Sleep(routerPollInterval)
	}
}

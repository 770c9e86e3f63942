package job

import (
	"context"
	"errors"
	"runtime/debug"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/asynkron/protoactor-go/actor"
)

// rootName is the same for every run, because Proto.Actor's persistence identifies an actor by its
// ID.
const rootName = "actor"

var errLateSpawn = errors.New("an actor of the task spawned a child after it had handled Stopping; " +
	"don't replace children or start work once Stopping has arrived")

// A tree is the actors of one run of a task: the root, from [Task.Actor], and its descendants. The
// locks must not pass on while any of them is running, so a [member] holds each to this contract:
//
//   - It stops all its children once it has handled Stopping, and spawns no more.
//   - It receives Stopped only after its children have, and after their last messages.
//   - It drops the messages that were waiting when it gave up; see [member.handle].
//   - Its panic fails the task, unless its parent has chosen a supervisor strategy.
//   - It finishes stopping even if it panics. That panic always fails the task.
//   - It receives nothing after Stopped.
//
// The job only waits. It must not send messages to IDs that it finds in the registry, because
// Proto.Actor registers an actor before its mailbox works, and a message in between is a crash.
type tree struct {
	worker     *worker
	ctx        context.Context // the group's; the root is stopped when it is canceled
	props      *actor.Props
	root       string // an ID
	onStopping func() // called when the root receives Stopping

	// Only the job can spawn a child, so the worker sends it the tree. The job owns these fields until
	// it closes ended or stops the worker.
	ended     chan struct{}
	completed bool       // the root stopped before ctx was canceled
	stuck     bool       // the root will never finish stopping
	pid       *actor.PID // nil unless the root was spawned
	disarm    func()     // set with pid; the worker calls it after the root has terminated

	failure      atomic.Pointer[PanicError] // the first one
	refusedSpawn atomic.Bool                // errLateSpawn has cut a handler short
	live         sync.WaitGroup             // the root, or its routees, until they have finished Stopped
}

// spawn spawns the root as a child of job, and reports whether it did.
func (t *tree) spawn(job actor.Context) bool {
	if t.ctx.Err() != nil {
		return false
	}
	defer func() {
		// Proto.Actor calls the producer on the parent's goroutine.
		if value := recover(); value != nil {
			t.fail(&PanicError{Value: value, Stack: debug.Stack()})
		}
	}()
	pid, err := job.SpawnNamed(t.props, rootName)
	if err != nil {
		t.fail(&PanicError{Value: err})
		return false
	}

	system := job.ActorSystem()
	stopSent := make(chan struct{})
	prevent := context.AfterFunc(t.ctx, func() {
		system.Root.Stop(pid)
		close(stopSent)
	})
	t.pid = pid
	t.disarm = func() {
		if !prevent() {
			<-stopSent // a late Stop would reach the next root, which has the same ID
		}
	}
	return true
}

// fail cancels the whole job, because failed work is not repeated even for a deadlock victim.
func (t *tree) fail(p *PanicError) {
	t.failure.CompareAndSwap(nil, p)
	t.worker.cancel()
}

// close waits until no actor is running. The root must have been reported as terminated.
func (t *tree) close() {
	t.disarm()
	if !t.stuck {
		t.live.Wait()
	}
	// What remains is a router's own actor, or one that has bypassed its member.
	for pause := time.Millisecond; len(descendants(t.worker.system, t.root)) > 0; pause *= 2 {
		pause = min(pause, time.Second)
		time.Sleep(pause)
	}
	t.worker.system.ProcessRegistry.Remove(t.pid) // in case it is stuck
}

// descendants returns the IDs below an actor. It examines all processes of the system, because only
// an actor itself knows its children.
func descendants(system *actor.ActorSystem, ancestor string) (ids []string) {
	prefix := ancestor + "/"
	for _, shard := range system.ProcessRegistry.LocalPIDs.LocalPIDs {
		shard.IterCb(func(id string, _ any) {
			if strings.HasPrefix(id, prefix) {
				ids = append(ids, id)
			}
		})
	}
	return ids
}

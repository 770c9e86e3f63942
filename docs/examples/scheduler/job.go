package main

import (
	"errors"
	"fmt"
	"time"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/fence"
	"github.com/leasekeeper/lkactor/actors/job"
)

const (
	exports = 5
	// hangLimit is the lease TTL of the job that hangs. Keepalives do not extend a lease's own TTL.
	hangLimit = 300 * time.Millisecond
)

// store stands in for the database that the locks protect.
var store fence.Memory

// A bug is a way in which a job misbehaves once.
type bug int

const (
	none bug = iota
	panics
	forgetsRelease
	hangs
)

var bugs = map[int]bug{5: panics, 6: forgetsRelease, 7: hangs} // by job number

// A task is the part of a job that survives a restart of its actor.
type task struct {
	name, lock string
	bug        bug
	result     chan<- error
}

func newTask(i int, result chan<- error) *task {
	return &task{name: fmt.Sprint("job-", i), lock: fmt.Sprint("exports/", i%exports), bug: bugs[i], result: result}
}

// An exportJob acquires its lock, works, and writes the result with its fencing token.
type exportJob struct {
	*task
	session *actor.PID
	lease   *job.Lease // nil unless the job is working
}

func (j *exportJob) Receive(ctx actor.Context) {
	switch msg := ctx.Message().(type) {
	case *actor.Started:
		j.acquire(ctx)
	case *job.Granted:
		fmt.Println(j.name, "holds", j.lock, "with token", msg.Lease.Token())
		j.startWork(ctx, msg.Lease)
	case *actor.ReceiveTimeout:
		if j.lease != nil {
			j.finishWork(ctx)
		}
	case *job.Lost:
		fmt.Println(j.name, "starts over:", msg.Err)
		j.lease, j.bug = nil, none
		ctx.Send(j.session, &job.Release{Lease: msg.Lease})
		j.acquire(ctx)
	case *job.Failed:
		if errors.Is(msg.Err, client.ErrSessionNotFound) || errors.Is(msg.Err, client.ErrLeaseLost) {
			j.acquire(ctx) // the process stalled while it was waiting
			return
		}
		j.result <- fmt.Errorf("%s: %w", j.name, msg.Err)
		ctx.Stop(ctx.Self())
	}
}

func (j *exportJob) acquire(ctx actor.Context) {
	req := &job.Acquire{Lock: j.lock}
	if j.bug == hangs {
		req.Options = []client.Option{client.TTL(hangLimit)}
	}
	ctx.Send(j.session, req)
}

func (j *exportJob) startWork(ctx actor.Context, l *job.Lease) {
	j.lease = l
	if j.bug == panics {
		j.bug = none
		fmt.Println(j.name, "panics")
		panic("bug") // the restart closes the session, which frees the lock
	}
	if j.bug != hangs {
		ctx.SetReceiveTimeout(max(*work, time.Millisecond)) // stands in for the work
	}
}

func (j *exportJob) finishWork(ctx actor.Context) {
	l := j.lease
	if err := store.Write(l.Context(), l.Scope(), "latest", j.name, l.Token()); err != nil {
		fmt.Println(j.name, "could not write:", err)
		return // the lease has ended, so Lost is on its way
	}
	if j.bug != forgetsRelease {
		ctx.Send(j.session, &job.Release{Lease: l})
	}
	fmt.Println(j.name, "finished")
	j.result <- nil
	ctx.Stop(ctx.Self()) // closes the session and any lease that it still has
}

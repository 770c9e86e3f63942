package main

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/job"
)

// This file has two extensions of the scheduler in main.go. Each embeds the scheduler, and so drains
// and stops like it. To use one, let the producer in runAll return it instead of s.

// A retrier repeats failed work after 1, 2, 4 and 8 seconds. Each attempt has its own result.
type retrier struct {
	*scheduler
	retries map[string]int // by task name
}

const maxRetries = 4

func newRetrier(s *scheduler) *retrier { return &retrier{scheduler: s, retries: map[string]int{}} }

// backoffOver tells a retrier to replace a job that has failed.
type backoffOver struct{ failed *actor.PID }

func (r *retrier) Receive(ctx actor.Context) {
	switch msg := ctx.Message().(type) {
	case *job.Done:
		failed := msg.Started && msg.Err != nil && !errors.Is(msg.Err, client.ErrRevoked)
		if failed && r.retries[msg.Name] < maxRetries {
			r.results = append(r.results, msg)
			r.backOff(ctx, msg)
			return // the job stays in r.jobs, which keeps the scheduler running
		}
	case backoffOver:
		if r.waitCtx.Err() == nil {
			r.spawn(ctx, r.jobs[msg.failed])
		}
		delete(r.jobs, msg.failed)
	}
	r.scheduler.Receive(ctx)
}

// backOff sends backoffOver after a pause, or as soon as the scheduler drains.
func (r *retrier) backOff(ctx actor.Context, failure *job.Done) {
	pause, cancel := context.WithTimeout(r.waitCtx, time.Second<<r.retries[failure.Name])
	r.retries[failure.Name]++
	root, self := ctx.ActorSystem().Root, ctx.Self()
	context.AfterFunc(pause, func() {
		cancel()
		root.Send(self, backoffOver{failure.PID})
	})
}

// A step is a task of a DAG.
type step struct {
	task  job.Task // its name must be unique, and the same in every run
	after []string // the names of the tasks that must succeed first
}

// A dag runs each step after its dependencies. If it is started again with the same run ID, it skips
// the steps that have succeeded. A step whose dependency fails stays in blocked, and has no result.
type dag struct {
	*scheduler
	runID     string
	blocked   []step // waiting for a dependency
	succeeded map[string]bool
}

func newDAG(s *scheduler, runID string, steps []step) *dag {
	return &dag{scheduler: s, runID: runID, blocked: steps, succeeded: map[string]bool{}}
}

func (d *dag) Receive(ctx actor.Context) {
	switch msg := ctx.Message().(type) {
	case *actor.Started:
		d.spawnReady(ctx)
	case *job.Done:
		d.succeeded[msg.Name] = msg.Err == nil // also if the step was skipped
		d.spawnReady(ctx)
	}
	d.scheduler.Receive(ctx)
}

func (d *dag) spawnReady(ctx actor.Context) {
	var blocked []step
	for _, s := range d.blocked {
		if slices.ContainsFunc(s.after, func(name string) bool { return !d.succeeded[name] }) {
			blocked = append(blocked, s)
			continue
		}
		once := client.Lock("steps/"+s.task.Name, client.Once(d.runID))
		s.task.Locks = append(slices.Clip(s.task.Locks), once)
		d.spawn(ctx, s.task)
	}
	d.blocked = blocked
}

package main

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/job"
)

// A job that panics is restarted once. If it panics again within the window, it has failed.
const (
	maxRestarts   = 1
	restartWindow = time.Hour
)

// maxRunning limits the jobs that run at once. Jobs that acquire locks during their work deadlock
// more often the more of them compete.
const maxRunning = 8

// A scheduler runs each task as a child actor, and stops when all have ended.
type scheduler struct {
	client  *client.Client
	waitCtx context.Context // done before the scheduler is stopped
	ttl     time.Duration
	pending []job.Task
	running int
	stopped chan struct{}
}

func (s *scheduler) Receive(ctx actor.Context) {
	switch msg := ctx.Message().(type) {
	case *actor.Started:
		s.startJobs(ctx)
	case *job.Done:
		s.running--
		report(msg)
		s.startJobs(ctx)
	case *actor.Stopping, *actor.Restarting:
		s.pending = nil // an actor that is stopping must spawn nothing
	case *actor.Stopped:
		close(s.stopped)
	}
}

func (s *scheduler) startJobs(ctx actor.Context) {
	for s.running < maxRunning && len(s.pending) > 0 {
		task := s.pending[0]
		task.TTL = s.ttl
		task.WaitContext = s.waitCtx
		ctx.Spawn(actor.PropsFromProducer(job.Run(s.client, task)))
		s.pending = s.pending[1:]
		s.running++
	}
	if s.running == 0 {
		ctx.Stop(ctx.Self())
	}
}

func report(done *job.Done) {
	if done.Err != nil {
		fmt.Println(done.Name, "failed:", strings.ReplaceAll(done.Err.Error(), "\n", "; "))
		return
	}
	fmt.Println(done.Name, "finished")
}

// schedule runs the tasks. If ctx is done first, it stops them. Either way, their locks have been
// released when it returns.
func schedule(
	ctx context.Context, system *actor.ActorSystem, c *client.Client, ttl time.Duration, tasks []job.Task,
) error {
	s := &scheduler{client: c, waitCtx: ctx, ttl: ttl, pending: tasks, stopped: make(chan struct{})}
	supervisor := actor.NewOneForOneStrategy(maxRestarts, restartWindow, actor.DefaultDecider)
	props := actor.PropsFromProducer(func() actor.Actor { return s }, actor.WithSupervisor(supervisor))
	pid := system.Root.Spawn(props)
	select {
	case <-s.stopped:
		return nil
	case <-ctx.Done():
		system.Root.Stop(pid)
		<-s.stopped
		return context.Cause(ctx)
	}
}

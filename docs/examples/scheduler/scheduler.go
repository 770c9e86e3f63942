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

// A scheduler runs each task as a child actor, and stops when all have ended.
type scheduler struct {
	client  *client.Client
	ttl     time.Duration
	tasks   []job.Task
	ended   int
	stopped chan struct{}
}

func (s *scheduler) Receive(ctx actor.Context) {
	switch msg := ctx.Message().(type) {
	case *actor.Started:
		for _, task := range s.tasks {
			producer := job.Run(s.client, task, client.SessionTTL(s.ttl))
			ctx.Spawn(actor.PropsFromProducer(producer))
		}
	case *job.Done:
		s.record(msg)
		if s.ended == len(s.tasks) {
			ctx.Stop(ctx.Self())
		}
	case *actor.Stopped:
		close(s.stopped)
	}
}

func (s *scheduler) record(done *job.Done) {
	s.ended++
	if done.Err != nil {
		fmt.Println(done.Name, "failed:", strings.ReplaceAll(done.Err.Error(), "\n", "; "))
		return
	}
	fmt.Println(done.Name, "finished")
}

// schedule runs the tasks, of which there must be at least one. If ctx is done first, it stops
// them. Either way, their locks have been released when it returns.
func schedule(
	ctx context.Context, system *actor.ActorSystem, c *client.Client, ttl time.Duration, tasks []job.Task,
) error {
	s := &scheduler{client: c, ttl: ttl, tasks: tasks, stopped: make(chan struct{})}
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

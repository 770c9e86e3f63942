// Command embedding runs 30 jobs that each need up to three of six tables.
package main

import (
	"context"
	"fmt"
	"log"
	"math/rand/v2"
	"time"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/job"
)

// A scheduler runs all of its tasks at once, and stops when they have ended.
type scheduler struct {
	client  *client.Client
	tasks   []job.Task
	results []*job.Done
	stopped chan struct{}
}

func (s *scheduler) Receive(ctx actor.Context) {
	switch msg := ctx.Message().(type) {
	case *actor.Started:
		for _, task := range s.tasks {
			ctx.Spawn(actor.PropsFromProducer(job.Run(s.client, task)))
		}
	case *job.Done:
		s.results = append(s.results, msg)
	case *actor.Stopped:
		close(s.stopped)
		return
	}
	if len(s.results) == len(s.tasks) {
		ctx.Stop(ctx.Self())
	}
}

// runAll returns the results in the order in which the tasks ended. Canceling ctx stops the tasks.
func runAll(ctx context.Context, system *actor.ActorSystem, c *client.Client, tasks []job.Task) []*job.Done {
	s := &scheduler{client: c, tasks: tasks, stopped: make(chan struct{})}
	noRestarts := actor.WithSupervisor(actor.NewOneForOneStrategy(0, 0, actor.DefaultDecider))
	pid := system.Root.Spawn(actor.PropsFromProducer(func() actor.Actor { return s }, noRestarts))
	select {
	case <-s.stopped:
	case <-ctx.Done():
		system.Root.Stop(pid)
		<-s.stopped
	}
	return s.results
}

// newTasks returns 30 tasks that each call work with the leases on a few tables.
func newTasks(work func(context.Context, []*client.Lease) error) []job.Task {
	var tasks []job.Task
	for i := range 30 {
		var locks []client.Claim
		for _, table := range randomTables() {
			locks = append(locks, client.Lock(table))
		}
		tasks = append(tasks, job.Task{
			Name:  fmt.Sprint("job-", i),
			Locks: locks,
			Func:  func(ctx context.Context, g *client.Group) error { return work(ctx, g.Leases()) },
		})
	}
	return tasks
}

func randomTables() []string {
	var tables []string
	for _, n := range rand.Perm(6)[:1+rand.N(3)] {
		tables = append(tables, fmt.Sprint("tables/", n))
	}
	return tables
}

// export stands in for real work, which sends each lease's token with its writes.
func export(ctx context.Context, _ []*client.Lease) error {
	select {
	case <-time.After(10 * time.Millisecond):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func main() {
	ctx := context.Background()
	system := actor.NewActorSystem()
	engine, err := actors.Start(system, actors.Config{})
	if err != nil {
		log.Fatal(err)
	}
	for _, done := range runAll(ctx, system, engine.Client(), newTasks(export)) {
		if done.Err != nil {
			fmt.Println(done.Name, "failed:", done.Err)
		} else {
			fmt.Println(done.Name, "finished")
		}
	}
	err = engine.Stop(ctx)
	if err != nil {
		log.Fatal(err)
	}
}

// Command embedding runs 30 jobs that share six tables and a pool of three connections.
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

const maxRunning = 100 // generous, because it includes the jobs that wait for a lock

// An export reads some tables and writes another, over one connection.
type export struct {
	name   string
	inputs []string
	output string
}

func (e export) task() job.Task {
	locks := []client.Claim{client.Lock(e.output), client.Lock("warehouse/pool", client.Limit(3))}
	for _, table := range e.inputs {
		locks = append(locks, client.Lock(table, client.Shared()))
	}
	return job.Task{Name: e.name, Locks: locks, Func: e.run}
}

// run stands in for real work, which sends the token with its writes.
func (e export) run(ctx context.Context, g *client.Group) error {
	fmt.Println(e.name, "writes", e.output, "with token", g.Lease(e.output).Token())
	select {
	case <-time.After(10 * time.Millisecond):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// A scheduler runs maxRunning tasks at a time, and stops when all have ended.
type scheduler struct {
	client  *client.Client
	pending []job.Task
	running map[*actor.PID]job.Task // by PID, because names need not be unique
	results []*job.Done
	stopped chan struct{}
}

func (s *scheduler) Receive(ctx actor.Context) {
	switch msg := ctx.Message().(type) {
	case *actor.Started:
		s.startJobs(ctx)
	case *job.Done:
		delete(s.running, msg.PID)
		s.results = append(s.results, msg)
		s.startJobs(ctx)
	case *actor.Stopping, *actor.Restarting:
		s.pending = nil // an actor that is stopping must spawn nothing
	case *actor.Stopped:
		close(s.stopped)
	}
}

func (s *scheduler) startJobs(ctx actor.Context) {
	for len(s.running) < maxRunning && len(s.pending) > 0 {
		pid := ctx.Spawn(actor.PropsFromProducer(job.Run(s.client, s.pending[0])))
		s.running[pid] = s.pending[0]
		s.pending = s.pending[1:]
	}
	if len(s.running) == 0 {
		ctx.Stop(ctx.Self())
	}
}

// runAll returns the results in the order in which the jobs ended. Canceling ctx stops the jobs.
func runAll(ctx context.Context, system *actor.ActorSystem, c *client.Client, tasks []job.Task) []*job.Done {
	s := &scheduler{client: c, pending: tasks, running: map[*actor.PID]job.Task{}, stopped: make(chan struct{})}
	noRestarts := actor.WithSupervisor(actor.NewOneForOneStrategy(0, 0, actor.DefaultDecider))
	pid := system.Root.Spawn(actor.PropsFromProducer(func() actor.Actor { return s }, noRestarts))
	unregister := context.AfterFunc(ctx, func() { system.Root.Stop(pid) })
	defer unregister()
	<-s.stopped
	return s.results
}

func randomExport(i int) export {
	var tables []string
	for _, n := range rand.Perm(6)[:1+rand.N(3)] {
		tables = append(tables, fmt.Sprint("tables/", n))
	}
	return export{name: fmt.Sprint("job-", i), inputs: tables[1:], output: tables[0]}
}

func main() {
	ctx := context.Background()
	system := actor.NewActorSystem()
	// With this floor, tokens keep increasing when the program is restarted.
	engine, err := actors.Start(system, actors.Config{TokenFloor: actors.AutoTokenFloor})
	if err != nil {
		log.Fatal(err)
	}
	var tasks []job.Task
	for i := range 30 {
		tasks = append(tasks, randomExport(i).task())
	}
	for _, done := range runAll(ctx, system, engine.Client(), tasks) {
		if done.Err != nil {
			fmt.Println(done.Name, "failed:", done.Err)
		} else {
			fmt.Println(done.Name, "finished")
		}
	}
	if err := engine.Stop(ctx); err != nil {
		log.Fatal(err)
	}
}

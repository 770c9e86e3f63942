package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/durable"
	"github.com/leasekeeper/lkactor/actors/job"
	"github.com/leasekeeper/lkactor/actors/locktest"
)

// exportTask returns a task that locks its tables one by one, in the given order.
func exportTask(name string, tables []string) job.Task {
	run := func(ctx context.Context, g *client.Group) error {
		for _, table := range tables {
			if _, err := g.Acquire(ctx, table); err != nil {
				return err // after a deadlock, the job calls this function again
			}
		}
		return export(ctx, g.Leases())
	}
	return job.Task{Name: name, Func: run}
}

func TestJobsThatDeadlockFinish(t *testing.T) {
	locktest.Run(t, func(t *testing.T, env *locktest.Env) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		var tasks []job.Task
		for i := range 100 {
			tasks = append(tasks, exportTask(fmt.Sprint("job-", i), randomTables()))
		}
		for _, done := range runAll(ctx, env.System, env.Client, tasks) {
			if done.Err != nil {
				t.Errorf("%s: %v", done.Name, done.Err)
			}
		}
	})
}

// A pipeline runs its tasks one after another, until one fails.
type pipeline struct {
	client *client.Client
	tasks  []job.Task
}

func (p *pipeline) Receive(ctx actor.Context) {
	switch msg := ctx.Message().(type) {
	case *actor.Started:
		p.startNext(ctx)
	case *job.Done:
		if msg.Err != nil {
			fmt.Println(msg.Name, "failed:", msg.Err)
			p.tasks = nil
		}
		p.startNext(ctx)
	case *actor.Stopping, *actor.Restarting:
		p.tasks = nil // an actor that is stopping must spawn nothing
	}
}

func (p *pipeline) startNext(ctx actor.Context) {
	if len(p.tasks) == 0 {
		ctx.Stop(ctx.Self())
		return
	}
	ctx.Spawn(actor.PropsFromProducer(job.Run(p.client, p.tasks[0])))
	p.tasks = p.tasks[1:]
}

func TestPipelineRunsInOrderUntilFailure(t *testing.T) {
	locktest.Run(t, func(t *testing.T, env *locktest.Env) {
		var order []int
		p := &pipeline{client: env.Client}
		for i := range 10 {
			run := func(context.Context, *client.Group) error {
				order = append(order, i)
				if i == 5 {
					return errors.New("disk full")
				}
				return nil
			}
			p.tasks = append(p.tasks, job.Task{Name: "step", Locks: []client.Claim{client.Lock("L")}, Func: run})
		}
		env.System.Root.Spawn(actor.PropsFromProducer(func() actor.Actor { return p }))
		time.Sleep(time.Minute)
		synctest.Wait()
		if want := []int{0, 1, 2, 3, 4, 5}; !slices.Equal(order, want) {
			t.Errorf("order = %v, want %v", order, want)
		}
	})
}

// nextToken starts an engine on a directory, and returns the token of its first lease.
func nextToken(ctx context.Context, system *actor.ActorSystem, dir string) (token client.Token, err error) {
	journal, err := durable.Open(dir, durable.Options{})
	if err != nil {
		log.Fatal(err)
	}
	defer journal.Close() // after the engine has stopped
	engine, err := actors.Start(system, actors.Config{Journal: journal, TokenFloor: actors.AutoTokenFloor})
	if err != nil {
		log.Fatal(err)
	}
	defer engine.Stop(ctx)
	err = engine.Client().WithLock(ctx, "L", func(_ context.Context, l *client.Lease) error {
		token = l.Token()
		return nil
	})
	return token, err
}

func TestTokensIncreaseAcrossRestartsAndLostDirectories(t *testing.T) {
	system := actor.NewActorSystem()
	first := t.TempDir()
	var last client.Token
	for _, dir := range []string{first, first, t.TempDir()} {
		token, err := nextToken(t.Context(), system, dir)
		if err != nil || token <= last {
			t.Fatalf("got token %d after %d, error %v", token, last, err)
		}
		last = token
	}
}

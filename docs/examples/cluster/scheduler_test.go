package main

import (
	"context"
	"testing"
	"time"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/leasekeeper/lkactor/actors/admin"
	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/job"
	"github.com/leasekeeper/lkactor/actors/locktest"
)

func TestBurstRunsFewJobsAtOnce(t *testing.T) {
	locktest.Run(t, func(t *testing.T, env *locktest.Env) {
		burst := newJobs(100)
		results := make(chan *job.Done, len(burst))
		scheduler := actor.PropsFromFunc(func(ctx actor.Context) {
			switch msg := ctx.Message().(type) {
			case *actor.Started:
				for name, tables := range burst {
					task := newTask(env.Client, name, "gate"+tables)
					ctx.Spawn(job.Props(env.Client, task))
				}
			case *job.Done:
				results <- msg
			}
		})
		err := env.Client.WithLock(t.Context(), "gate", func(ctx context.Context, _ *client.Lease) error {
			env.System.Root.Spawn(scheduler)
			time.Sleep(time.Minute)
			gate, err := admin.New(env.Client).GetLock(ctx, "gate")
			if got := uint(gate.GetWaiterCount()); got != *running {
				t.Errorf("%d jobs have begun their work, want %d", got, *running)
			}
			return err
		})
		if err != nil {
			t.Error(err)
		}
		for range burst {
			if done := <-results; done.Err != nil {
				t.Errorf("%s: %v", done.Name, done.Err)
			}
		}
	})
}

// The grains on the other nodes outlive a node that restarts, and remember that they have finished.
func TestNewJobsNeverReuseAName(t *testing.T) {
	earlier := newJobs(3)
	for name := range newJobs(3) {
		if _, ok := earlier[name]; ok {
			t.Errorf("two batches have a job named %s", name)
		}
	}
}

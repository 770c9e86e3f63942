package main

import (
	"context"
	"errors"
	"strings"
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

// spawnStandby starts a standby that panics when it gets an error.
func spawnStandby(t *testing.T, env *locktest.Env) *actor.PID {
	pid := env.System.Root.Spawn(actor.PropsFromProducer(func() actor.Actor {
		s := &standby{locks: env.Client}
		return actor.ReceiveFunc(func(ctx actor.Context) {
			if err, ok := ctx.Message().(error); ok {
				panic(err)
			}
			s.Receive(ctx)
		})
	}))
	t.Cleanup(func() { env.System.Root.Stop(pid) })
	return pid
}

// stopMonitor stops the singleton, which it finds as its senders do, and returns its PID.
func stopMonitor(t *testing.T, env *locktest.Env) string {
	t.Helper()
	pid, ok, err := env.Client.Read(t.Context(), "monitor", "pid")
	if !ok || err != nil {
		t.Fatalf("the monitor has no PID: %v", err)
	}
	address, id, _ := strings.Cut(pid, " ")
	env.System.Root.Stop(actor.NewPID(address, id))
	return pid
}

// wantMonitor checks that one job runs the singleton while the given number of jobs wait.
func wantMonitor(t *testing.T, env *locktest.Env, waiters int) {
	t.Helper()
	lock, err := admin.New(env.Client).GetLock(t.Context(), "monitor")
	if err != nil {
		t.Fatal(err)
	}
	if len(lock.GetHolders()) != 1 || int(lock.GetWaiterCount()) != waiters {
		t.Fatalf("%d jobs hold the lock and %d wait, want 1 and %d", len(lock.GetHolders()), lock.GetWaiterCount(), waiters)
	}
}

func TestSingletonMovesAmidOtherMessages(t *testing.T) {
	locktest.Run(t, func(t *testing.T, env *locktest.Env) {
		standbys := []*actor.PID{spawnStandby(t, env), spawnStandby(t, env), spawnStandby(t, env)}
		var previous string
		for range 2 * len(standbys) {
			for range 10 {
				time.Sleep(500 * time.Millisecond)
				for _, pid := range standbys {
					env.System.Root.Send(pid, "another message")
				}
			}
			wantMonitor(t, env, len(standbys)-1)
			pid := stopMonitor(t, env)
			if pid == previous {
				t.Fatalf("the monitor is still %s", pid)
			}
			previous = pid
		}
	})
}

func TestRestartedStandbyHasOneJob(t *testing.T) {
	for _, state := range []string{"waiting", "holding", "pausing"} {
		t.Run(state, func(t *testing.T) {
			locktest.Run(t, func(t *testing.T, env *locktest.Env) {
				restarted := spawnStandby(t, env)
				time.Sleep(time.Second)
				other := spawnStandby(t, env)
				time.Sleep(time.Second)
				switch state {
				case "waiting":
					restarted = other
				case "pausing":
					stopMonitor(t, env)
					time.Sleep(500 * time.Millisecond)
				}
				env.System.Root.Send(restarted, errors.New("restart"))
				time.Sleep(time.Minute)
				wantMonitor(t, env, 1)
			})
		})
	}
}

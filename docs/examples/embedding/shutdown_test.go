package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/admin"
	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/job"
	"github.com/leasekeeper/lkactor/actors/locktest"
	"github.com/leasekeeper/lkactor/actors/testutil/systemtest"
)

type work = func(context.Context, *client.Group) error

func sleep(d time.Duration) work {
	return func(ctx context.Context, _ *client.Group) error {
		select {
		case <-time.After(d):
			return nil
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// poolTask returns a task that needs one of three slots.
func poolTask(pool string, f work) job.Task {
	return job.Task{Name: "job", Locks: []client.Claim{client.Lock(pool, client.Limit(3))}, Func: f}
}

func after(t *testing.T, d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), d)
	t.Cleanup(cancel)
	return ctx
}

func spawn(system *actor.ActorSystem, a actor.Actor) *actor.PID {
	return system.Root.Spawn(actor.PropsFromProducer(func() actor.Actor { return a }))
}

type tally struct{ finished, interrupted, neverRan int }

func wantTally(t *testing.T, results []*job.Done, want tally) {
	t.Helper()
	var got tally
	for _, done := range results {
		switch {
		case done.Err == nil:
			got.finished++
		case !done.Started:
			got.neverRan++
		case errors.Is(done.Err, context.Canceled):
			got.interrupted++
		default:
			t.Errorf("%s: %v", done.Name, done.Err)
		}
	}
	if got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestDrain(t *testing.T) {
	for name, test := range map[string]struct {
		work, took time.Duration
		want       tally
	}{
		"running jobs finish":   {8 * time.Second, 8 * time.Second, tally{finished: 3, neverRan: 5000}},
		"the grace period ends": {time.Hour, time.Second + gracePeriod, tally{interrupted: 3, neverRan: 5000}},
	} {
		t.Run(name, func(t *testing.T) {
			locktest.Run(t, func(t *testing.T, env *locktest.Env) {
				began := time.Now()
				tasks := slices.Repeat([]job.Task{poolTask("pool", sleep(test.work))}, 5003)
				wantTally(t, runAll(after(t, time.Second), env.System, env.Client, tasks), test.want)
				if took := time.Since(began); took != test.took {
					t.Errorf("the scheduler ran for %v, want %v", took, test.took)
				}
				if open, _ := countSessions(t, env.Client); open != 0 {
					t.Errorf("%d sessions remain", open)
				}
			})
		})
	}
}

// A parent that is stopped would lose the results that it has not handled within a second.
func TestSlowSchedulerReceivesAllResults(t *testing.T) {
	locktest.Run(t, func(t *testing.T, env *locktest.Env) {
		s := newScheduler(after(t, time.Second), env.Client, slices.Repeat([]job.Task{poolTask("pool", sleep(time.Hour))}, 100))
		pid := spawn(env.System, actor.ReceiveFunc(func(ctx actor.Context) {
			if _, ok := ctx.Message().(*job.Done); ok {
				time.Sleep(time.Second)
			}
			s.Receive(ctx)
		}))
		time.Sleep(2 * time.Second)
		env.System.Root.Send(pid, interrupt{})
		<-s.stopped
		wantTally(t, s.results, tally{interrupted: 3, neverRan: 97})
	})
}

// This test uses the real clock, because it is about the race between a stopped job's release and
// the stop of the next job.
func TestShutdownStartsNoWaitingJob(t *testing.T) {
	const running, waiting = 3, 20
	system := systemtest.New(t)
	engine, err := actors.Start(system, actors.Config{})
	if err != nil {
		t.Fatal(err)
	}
	defer engine.Stop(context.Background())
	c := engine.Client()
	for _, how := range []string{"stop the scheduler", "cancel the context of the tasks"} {
		t.Run(how, func(t *testing.T) {
			for range 200 {
				began := make(chan struct{}, running+waiting)
				task := poolTask("pool", func(ctx context.Context, g *client.Group) error {
					began <- struct{}{}
					return sleep(time.Hour)(ctx, g)
				})
				ctx, cancel := context.WithCancel(t.Context())
				task.Context = ctx
				s := newScheduler(t.Context(), c, slices.Repeat([]job.Task{task}, running+waiting))
				pid := spawn(system, s)
				for range running {
					<-began
				}
				awaitWaiters(t, c, waiting)
				if how == "stop the scheduler" {
					system.Root.Stop(pid)
				} else {
					cancel()
				}
				<-s.stopped
				cancel()
				wantTally(t, s.results, tally{interrupted: running, neverRan: waiting})
			}
		})
	}
}

func awaitWaiters(t *testing.T, c *client.Client, n int) {
	for {
		pool, err := admin.New(c).GetLock(t.Context(), "pool")
		if err != nil {
			t.Fatal(err)
		}
		if int(pool.WaiterCount) == n {
			return
		}
		time.Sleep(time.Millisecond)
	}
}

func TestExportsShareThreeConnections(t *testing.T) {
	locktest.Run(t, func(t *testing.T, env *locktest.Env) {
		var tasks []job.Task
		for i := range 10 {
			task := export{name: "job", inputs: []string{"tables/in"}, output: fmt.Sprint("tables/", i)}.task()
			task.Func = sleep(2 * time.Second)
			tasks = append(tasks, task)
		}
		wantTally(t, runAll(after(t, time.Second), env.System, env.Client, tasks), tally{finished: 3, neverRan: 7})
	})
}

func TestPausedPoolBlocksNoOtherJob(t *testing.T) {
	locktest.Run(t, func(t *testing.T, env *locktest.Env) {
		if _, err := admin.New(env.Client).SetPoolSize(t.Context(), "paused", 0, true); err != nil {
			t.Fatal(err)
		}
		tasks := slices.Repeat([]job.Task{poolTask("paused", sleep(0))}, 2000)
		tasks = append(tasks, poolTask("free", sleep(0)))
		wantTally(t, runAll(after(t, time.Second), env.System, env.Client, tasks), tally{finished: 1, neverRan: 2000})
	})
}

func TestSchedulerWithoutTasksStops(t *testing.T) {
	locktest.Run(t, func(t *testing.T, env *locktest.Env) {
		wantTally(t, runAll(t.Context(), env.System, env.Client, nil), tally{})
	})
}

func TestSchedulerFailsAfterAPanic(t *testing.T) {
	for name, test := range map[string]struct {
		message string // the type of the messages on which it panics
		panics  int
		want    tally
	}{
		"at the first start": {"*actor.Started", 1, tally{}},
		"at every start":     {"*actor.Started", 100, tally{}},
		"at one result":      {"*job.Done", 1, tally{interrupted: 1}},
		"at every result":    {"*job.Done", 100, tally{}},
	} {
		t.Run(name, func(t *testing.T) {
			locktest.Run(t, func(t *testing.T, env *locktest.Env) {
				tasks := []job.Task{poolTask("pool", sleep(time.Second)), poolTask("pool", sleep(time.Hour))}
				s := newScheduler(t.Context(), env.Client, tasks)
				spawn(env.System, actor.ReceiveFunc(func(ctx actor.Context) {
					if fmt.Sprintf("%T", ctx.Message()) == test.message && test.panics > 0 {
						test.panics--
						panic("a bug")
					}
					s.Receive(ctx)
				}))
				select {
				case <-s.stopped:
				case <-time.After(time.Minute):
					t.Fatal("the scheduler did not stop")
				}
				last := len(s.results) - 1
				if last < 0 || s.results[last].Name != "scheduler" || s.results[last].Err == nil {
					t.Fatalf("the %d results do not end with the scheduler's failure", len(s.results))
				}
				wantTally(t, s.results[:last], test.want)
			})
		})
	}
}

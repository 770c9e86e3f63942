package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"slices"
	"sync"
	"sync/atomic"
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

// watched returns a context that ends a test whose jobs are stuck.
func watched(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), 24*time.Hour)
	t.Cleanup(cancel)
	return ctx
}

func wantSuccesses(t *testing.T, results []*job.Done, count int) {
	t.Helper()
	if len(results) != count {
		t.Errorf("got %d results, want %d", len(results), count)
	}
	for _, done := range results {
		if done.Err != nil {
			t.Errorf("%s: %v", done.Name, done.Err)
		}
	}
}

func countSessions(t *testing.T, c *client.Client) (open, holding int) {
	t.Helper()
	for session, err := range c.Sessions(t.Context(), "") {
		if err != nil {
			t.Fatal(err)
		}
		open++
		if session.LeaseCount > 0 {
			holding++
		}
	}
	return open, holding
}

func TestSchedulerLimitsJobsAndConnections(t *testing.T) {
	locktest.Run(t, func(t *testing.T, env *locktest.Env) {
		var working atomic.Int32
		var tasks []job.Task
		for i := range 2 * maxRunning {
			task := export{name: "job", inputs: []string{"tables/in"}, output: fmt.Sprint("tables/", i)}.task()
			task.Func = func(ctx context.Context, _ *client.Group) error {
				working.Add(1)
				<-ctx.Done()
				return context.Cause(ctx)
			}
			tasks = append(tasks, task)
		}
		ctx, cancel := context.WithCancel(t.Context())
		results := make(chan []*job.Done)
		go func() { results <- runAll(ctx, env.System, env.Client, tasks) }()
		time.Sleep(time.Minute)
		if open, _ := countSessions(t, env.Client); open != maxRunning || working.Load() != 3 {
			t.Errorf("%d jobs run and %d work, want %d and 3", open, working.Load(), maxRunning)
		}
		cancel()
		if got := len(<-results); got != maxRunning {
			t.Errorf("got %d results after the cancellation, want %d", got, maxRunning)
		}
	})
}

// The guide says that a waiting job occupies no slot of a pool, whatever its name.
func TestWaiterHoldsNoSlot(t *testing.T) {
	for _, pool := range []string{"db/pool", "warehouse/pool"} {
		locktest.Run(t, func(t *testing.T, env *locktest.Env) {
			locks := []client.Claim{client.Lock("tables/a"), client.Lock(pool, client.Limit(3))}
			task := job.Task{Name: "job", Locks: locks, Func: func(context.Context, *client.Group) error { return nil }}
			results := make(chan []*job.Done)
			err := env.Client.WithLock(t.Context(), "tables/a", func(ctx context.Context, _ *client.Lease) error {
				go func() { results <- runAll(t.Context(), env.System, env.Client, []job.Task{task}) }()
				time.Sleep(time.Minute)
				state, err := env.Client.GetLock(ctx, pool)
				if state.GetHolderCount() != 0 {
					t.Errorf("%s has %d holders, want none", pool, state.GetHolderCount())
				}
				return err
			})
			if err != nil {
				t.Error(err)
			}
			wantSuccesses(t, <-results, 1)
		})
	}
}

// discoveringTask returns a task that locks its tables one by one, in the given order.
func discoveringTask(name string, tables []string, work func(context.Context, *client.Group) error) job.Task {
	run := func(ctx context.Context, g *client.Group) error {
		for _, table := range tables {
			if _, err := g.Acquire(ctx, table); err != nil {
				return err // after a deadlock, the job calls this function again
			}
		}
		return work(ctx, g)
	}
	admission := client.Lock("admission", client.Limit(8)) // only 8 such jobs run at once
	return job.Task{Name: name, Locks: []client.Claim{admission}, Func: run}
}

func TestJobsThatDeadlockFinish(t *testing.T) {
	locktest.Run(t, func(t *testing.T, env *locktest.Env) {
		var tasks []job.Task
		for i := range 100 {
			e := randomExport(i)
			tasks = append(tasks, discoveringTask(e.name, append(e.inputs, e.output), e.run))
		}
		wantSuccesses(t, runAll(watched(t), env.System, env.Client, tasks), len(tasks))
	})
}

func TestAdmissionHoldsAcrossSchedulers(t *testing.T) {
	locktest.Run(t, func(t *testing.T, env *locktest.Env) {
		const schedulers, jobs = 3, 8
		work := func(context.Context, *client.Group) error {
			time.Sleep(time.Hour)
			return nil
		}
		var wg sync.WaitGroup
		for s := range schedulers {
			var tasks []job.Task
			for i := range jobs {
				tasks = append(tasks, discoveringTask("job", []string{fmt.Sprint("tables/", s, "-", i)}, work))
			}
			wg.Go(func() { wantSuccesses(t, runAll(watched(t), env.System, env.Client, tasks), len(tasks)) })
		}
		time.Sleep(time.Minute)
		if open, holding := countSessions(t, env.Client); open != schedulers*jobs || holding != 8 {
			t.Errorf("%d of %d jobs hold locks, want 8 of %d", holding, open, schedulers*jobs)
		}
		wg.Wait()
	})
}

// refreshTask returns a task that reads a table, and rebuilds it if it is stale.
func refreshTask(table string, isStale func() bool, rebuild func(context.Context, client.Token) error) job.Task {
	run := func(ctx context.Context, g *client.Group) error {
		if !isStale() {
			return nil
		}
		if err := g.Lease(table).Release(ctx); err != nil {
			return err
		}
		l, err := g.Acquire(ctx, table)
		if err != nil {
			return err
		}
		if !isStale() { // read again, because another job may have written in between
			return nil
		}
		return rebuild(ctx, l.Token())
	}
	return job.Task{Name: "refresh", Locks: []client.Claim{client.Lock(table, client.Shared())}, Func: run}
}

func TestOneOfManyReadersRebuilds(t *testing.T) {
	locktest.Run(t, func(t *testing.T, env *locktest.Env) {
		var reads, rebuilds atomic.Int32
		isStale := func() bool {
			reads.Add(1)
			time.Sleep(time.Second) // so that all jobs find the table stale
			return rebuilds.Load() == 0
		}
		rebuild := func(ctx context.Context, _ client.Token) error {
			rebuilds.Add(1)
			return context.Cause(ctx)
		}
		tasks := slices.Repeat([]job.Task{refreshTask("tables/a", isStale, rebuild)}, maxRunning)
		wantSuccesses(t, runAll(watched(t), env.System, env.Client, tasks), len(tasks))
		if reads.Load() != 2*maxRunning || rebuilds.Load() != 1 {
			t.Errorf("got %d reads and %d rebuilds, want %d and 1", reads.Load(), rebuilds.Load(), 2*maxRunning)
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
	journal, err := durable.Open(dir, durable.Config{})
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

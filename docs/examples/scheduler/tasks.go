package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/fence"
	"github.com/leasekeeper/lkactor/actors/job"
)

// This file has the example's tasks. Each kind shows one thing that can happen to a job: an
// ordinary run, a deadlock, a late write after a lost lease, or a panic.

const (
	// tables is the number of tables that the exports compete for.
	tables = 4
	// connections is the number of exports that may use the warehouse at a time.
	connections = 2
	// stallLimit is the lease TTL of the job that stalls. Keepalives do not extend it.
	stallLimit = 300 * time.Millisecond
)

// A workload creates the tasks.
type workload struct {
	store fence.Store   // the database that the locks protect
	work  time.Duration // how long an export takes
}

func (w *workload) tasks(exports int) []job.Task {
	var tasks []job.Task
	for i := range exports {
		tasks = append(tasks, w.export(i))
	}
	tasks = append(tasks, w.transfers()...)
	tasks = append(tasks, w.reports()...)
	return append(tasks, w.cleanup())
}

// write stores a result under every lease of the group.
func (w *workload) write(ctx context.Context, g *client.Group, value string) error {
	for _, l := range g.Leases() {
		err := w.store.Write(ctx, l.Scope(), "latest", value, l.Token())
		if err != nil {
			return err
		}
	}
	return nil
}

// export returns a well-behaved task, which declares all its locks in advance.
func (w *workload) export(i int) job.Task {
	name := fmt.Sprint("export-", i)
	run := func(ctx context.Context, g *client.Group) error {
		fmt.Println(name, "uses", g.Lease("warehouse").Scope())
		select {
		case <-time.After(w.work):
			return w.write(ctx, g, name)
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	locks := []client.Claim{
		client.Lock(fmt.Sprint("exports/", i)),
		client.Lock(fmt.Sprint("tables/", i%tables)),
		client.Lock("warehouse", client.Limit(connections)),
	}
	return job.Task{Name: name, Locks: locks, Wait: time.Hour, Func: run}
}

// transfers returns two tasks that lock two accounts in opposite order. job.Run repeats the victim.
func (w *workload) transfers() []job.Task {
	locked := map[string]*cue{"a": newCue(), "b": newCue()}
	transfer := func(from, to string) job.Task {
		name := "transfer-" + from + to
		run := func(ctx context.Context, g *client.Group) error {
			locked[from].raise()
			locked[to].wait(ctx)
			_, err := g.Acquire(ctx, "accounts/"+to)
			if errors.Is(err, client.ErrDeadlock) {
				fmt.Println(name, "starts over:", err)
			}
			if err != nil {
				return err
			}
			return w.write(ctx, g, name)
		}
		return job.Task{Name: name, Locks: []client.Claim{client.Lock("accounts/" + from)}, Func: run}
	}
	return []job.Task{transfer("a", "b"), transfer("b", "a")}
}

// reports returns a task that stalls past its lease, and the task that takes over. The store
// rejects the late write.
func (w *workload) reports() []job.Task {
	const lock = "reports/daily"
	stalled := newCue()
	replaced := newCue()
	stall := func(_ context.Context, g *client.Group) error {
		fmt.Println("report-stalled stalls with token", g.Lease(lock).Token())
		stalled.raise()
		// A frozen job does not notice that its context was canceled.
		unaware := context.Background()
		replaced.wait(unaware)
		return w.write(unaware, g, "old report")
	}
	takeOver := func(ctx context.Context, g *client.Group) error {
		defer replaced.raise()
		stalled.wait(ctx)
		l, err := g.Acquire(ctx, lock)
		if err != nil {
			return err
		}
		fmt.Println("report takes over with token", l.Token())
		return w.write(ctx, g, "new report")
	}
	return []job.Task{
		{Name: "report-stalled", Locks: []client.Claim{client.Lock(lock, client.ExpireAfter(stallLimit))}, Func: stall},
		{Name: "report", Func: takeOver},
	}
}

// cleanup returns a task that panics once. Its lock is released, and the supervisor restarts it.
func (w *workload) cleanup() job.Task {
	attempts := 0
	run := func(ctx context.Context, g *client.Group) error {
		attempts++
		if attempts == 1 {
			fmt.Println("cleanup panics")
			panic("bug")
		}
		return w.write(ctx, g, "cleanup")
	}
	return job.Task{Name: "cleanup", Locks: []client.Claim{client.Lock("scratch")}, Func: run}
}

// maxCueWait keeps two schedulers on one engine from waiting for each other's tasks forever.
const maxCueWait = 30 * time.Second

// A cue orders the tasks so that the deadlock and the stall happen on every run. Real tasks need
// none.
type cue struct {
	once   sync.Once
	raised chan struct{}
}

func newCue() *cue { return &cue{raised: make(chan struct{})} }

func (c *cue) raise() { c.once.Do(func() { close(c.raised) }) }

func (c *cue) wait(ctx context.Context) {
	select {
	case <-c.raised:
	case <-ctx.Done():
	case <-time.After(maxCueWait):
	}
}

package main

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/job"
	"github.com/leasekeeper/lkactor/actors/locktest"
)

func TestAllJobsFinishWithoutOverlap(t *testing.T) {
	locktest.Run(t, func(t *testing.T, env *locktest.Env) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		var writing sync.Map
		var tasks []job.Task
		for i := range 100 {
			e := randomExport(i)
			task := e.task()
			task.Func = func(context.Context, *client.Group) error {
				if _, busy := writing.LoadOrStore(e.output, true); busy {
					t.Errorf("two jobs write %s", e.output)
				}
				defer writing.Delete(e.output)
				for range 10 {
					for _, table := range e.inputs {
						if _, busy := writing.Load(table); busy {
							t.Errorf("%s reads %s while another job writes it", e.name, table)
						}
					}
					time.Sleep(time.Second)
				}
				return nil
			}
			tasks = append(tasks, task)
		}
		results := runAll(ctx, env.System, env.Client, tasks)
		if len(results) != len(tasks) {
			t.Errorf("got %d results, want %d", len(results), len(tasks))
		}
		for _, done := range results {
			if done.Err != nil {
				t.Errorf("%s: %v", done.Name, done.Err)
			}
		}
	})
}

func TestLateWriteIsRejected(t *testing.T) {
	locktest.Run(t, func(t *testing.T, env *locktest.Env) {
		write := func(ctx context.Context, l *client.Lease) error {
			return env.Client.Write(ctx, l.Lock(), "part-1", "rows", l.Token())
		}
		stall := func(_ context.Context, g *client.Group) error {
			env.Disconnect("stalled")
			// Another job gets the lock when this session expires, after 15 s.
			err := env.Client.WithLock(t.Context(), "exports/daily", write)
			if err != nil {
				return err
			}
			// A frozen job does not notice that its context was canceled.
			return write(context.Background(), g.Lease("exports/daily"))
		}
		task := job.Task{Name: "stalled", Locks: []client.Claim{client.Lock("exports/daily")}, Func: stall}
		err := runAll(t.Context(), env.System, env.Client, []job.Task{task})[0].Err
		if !errors.Is(err, client.ErrStaleToken) || !errors.Is(err, client.ErrLeaseLost) {
			t.Errorf("got error %v, want a stale token and a lost lease", err)
		}
	})
}

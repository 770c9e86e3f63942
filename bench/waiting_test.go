//go:build integration && unix && !race

package bench_test

import (
	"context"
	"log/slog"
	"runtime"
	"sync"
	"testing"
	"time"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/admin"
	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/graph"
	"github.com/leasekeeper/lkactor/actors/job"
	"github.com/leasekeeper/lkactor/actors/testutil/systemtest"
)

// Only a call of Run needs a goroutine while it waits, and that needs no more than 4 KB of stack.
func TestJobsInTheBacklogAreSmall(t *testing.T) {
	const jobs = 20_000
	g := emptyGraph("pool", jobs)
	g.Logger = slog.New(slog.DiscardHandler)
	nothing := func(context.Context, *client.Group) error { return nil }
	for _, tt := range []struct {
		name     string
		maxBytes int64
		run      func(context.Context, *actor.ActorSystem, *client.Client)
	}{
		{"actors", 4300, func(ctx context.Context, system *actor.ActorSystem, c *client.Client) {
			var pids []*actor.PID
			for _, task := range g.Tasks {
				pids = append(pids, system.Root.Spawn(job.Props(c, job.Task{Locks: task.Locks, Func: nothing})))
			}
			<-ctx.Done()
			for _, pid := range pids {
				system.Root.StopFuture(pid).Wait()
			}
		}},
		{"Run", 6800, func(ctx context.Context, _ *actor.ActorSystem, c *client.Client) {
			var running sync.WaitGroup
			for _, task := range g.Tasks {
				running.Go(func() { c.Run(ctx, client.Job{Locks: task.Locks}, nothing) })
			}
			running.Wait()
		}},
		{"graph", 4200, func(ctx context.Context, _ *actor.ActorSystem, c *client.Client) { graph.Run(ctx, c, g) }},
	} {
		t.Run(tt.name, func(t *testing.T) {
			system := systemtest.New(t)
			c := startEngine(t, system, actors.Config{}).Client()
			if _, err := admin.New(c).SetPoolSize(t.Context(), pool, 0, true); err != nil {
				t.Fatal(err)
			}
			ctx, cancel := context.WithCancel(t.Context())
			var running sync.WaitGroup
			defer running.Wait()
			defer cancel()

			before := liveBytes()
			running.Go(func() { tt.run(ctx, system, c) })
			for c.Backlog() < jobs-640 { // the others have sessions
				time.Sleep(10 * time.Millisecond)
			}
			if each := (liveBytes() - before) / jobs; each > tt.maxBytes {
				t.Errorf("a waiting job takes %d bytes, want at most %d", each, tt.maxBytes)
			} else {
				t.Logf("a waiting job takes %d bytes", each)
			}
		})
	}
}

func liveBytes() int64 {
	runtime.GC()
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc + stats.StackInuse)
}

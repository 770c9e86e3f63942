//go:build integration && unix

package bench_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net"
	"runtime/debug"
	"runtime/metrics"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/asynkron/protoactor-go/actor"
	"golang.org/x/sync/errgroup"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/durable"
	"github.com/leasekeeper/lkactor/actors/job"
	"github.com/leasekeeper/lkactor/actors/server"
	"github.com/leasekeeper/lkactor/actors/testutil/systemtest"
	"github.com/leasekeeper/lkactor/sequencer/access"
)

var (
	backlogFlag = flag.Int("backlog", 100_000, "Backlog: the number of jobs that are spawned at once")
	runningFlag = flag.Int("running", 20_000, "Running: the number of jobs that run at once")
	waitersFlag = flag.Int("waiters", 20_000, "Waiters: the number of sessions that wait for one lock")
	holdFlag    = flag.Duration("hold", time.Minute, "Backlog and Waiters: how long locks are held at the start")
)

// backlogStores start a service, and return the function that gives each job its client.
var backlogStores = []struct {
	name  string
	quota access.Quota
	start func(*testing.B, *actor.ActorSystem) func() *client.Client
}{
	{"memory", access.EngineQuota(), func(b *testing.B, system *actor.ActorSystem) func() *client.Client {
		return startEngine(b, system, actors.Config{}).Client
	}},
	{"journal", access.EngineQuota(), func(b *testing.B, system *actor.ActorSystem) func() *client.Client {
		return startEngine(b, system, actors.Config{Journal: openJournal(b, durable.Config{})}).Client
	}},
	{"dialed", access.EngineQuota(), func(b *testing.B, system *actor.ActorSystem) func() *client.Client {
		return startDialed(b, system, access.EngineQuota())
	}},
	{"dialed-quotas", access.UserQuota(), func(b *testing.B, system *actor.ActorSystem) func() *client.Client {
		return startDialed(b, system, access.UserQuota())
	}},
	{"cluster", access.EngineQuota(), func(b *testing.B, _ *actor.ActorSystem) func() *client.Client {
		clients, n := startCluster(b).clients, 0
		return func() *client.Client {
			n++
			return clients[n%len(clients)]
		}
	}},
}

// startDialed serves an in-memory engine from this process.
func startDialed(b *testing.B, system *actor.ActorSystem, quota access.Quota) func() *client.Client {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		b.Fatal(err)
	}
	srv := server.New(startEngine(b, system, actors.Config{Quota: quota}), server.Config{})
	go func() { _ = srv.Serve(listener) }()
	b.Cleanup(func() { _ = srv.Close() })
	c, err := client.Dial(b.Context(), client.Config{Endpoints: []string{listener.Addr().String()}})
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { _ = c.Close() })
	return func() *client.Client { return c }
}

// A flood is many jobs without work that are spawned at once. Each needs a table and a pool.
type flood struct {
	name   string
	tables int
	held   []string // the locks that are held at the start
}

func floods() []flood {
	short := flood{name: "short-queues", tables: 5000}
	for i := range short.tables {
		short.held = append(short.held, fmt.Sprint("tables/", i))
	}
	return []flood{{name: "free", tables: 100}, {name: "held", tables: 100, held: []string{pool}}, short}
}

// BenchmarkBacklog spawns 100,000 jobs at once, beside one that is already running, and fails
// unless all of them succeed. It compares their CPU time with that of a tenth as many, for which no
// lock is held. The running job can still lose its lease if the server has only an eighth of a
// core.
func BenchmarkBacklog(b *testing.B) {
	for _, store := range backlogStores {
		for _, f := range floods() {
			b.Run(fmt.Sprintf("store=%s/load=%s", store.name, f.name), func(b *testing.B) {
				system := systemtest.New(b)
				newClient := store.start(b, system)
				jobs := max(*backlogFlag, 10)
				for b.Loop() {
					small := flood{tables: f.tables}.run(b, system, newClient, jobs/10)
					large := f.run(b, system, newClient, jobs)
					b.ReportMetric(0, "ns/op")
					b.ReportMetric(large.elapsed.Seconds(), "total-s")
					b.ReportMetric(float64(large.cpu.Microseconds())/float64(jobs), "cpu-µs/job")
					b.ReportMetric(large.cpu.Seconds()/small.cpu.Seconds()/10, "x-tenth")
					b.ReportMetric(float64(large.peakBytes>>20), "peak-MiB")
					b.ReportMetric(large.leastLeft.Seconds(), "least-ttl-s")
				}
			})
		}
	}
}

func (f flood) run(b *testing.B, system *actor.ActorSystem, newClient func() *client.Client, jobs int) usage {
	release := hold(b, newClient(), f.held)
	defer release()
	task := func(i int) job.Task {
		locks := []client.Claim{client.Lock(fmt.Sprint("tables/", i%f.tables)), client.Lock(pool, client.Limit(16))}
		return job.Task{Locks: locks, Func: func(context.Context, *client.Group) error { return nil }}
	}
	return measureBeside(b, newClient(), func() error { return <-spawnAll(system, newClient, jobs, task) })
}

// hold acquires locks, and holds them for the time of -hold or until the caller calls release.
func hold(b *testing.B, c *client.Client, locks []string) (release func()) {
	var holders []*client.Session
	for chunk := range slices.Chunk(locks, access.UserQuota().LeasesPerSession) {
		holder, err := c.NewSession(b.Context(), "holder")
		for i := 0; err == nil && i < len(chunk); i++ {
			_, err = holder.Acquire(b.Context(), chunk[i])
		}
		if err != nil {
			b.Fatal(err)
		}
		holders = append(holders, holder)
	}
	release = func() {
		for _, holder := range holders {
			_ = holder.Close()
		}
	}
	time.AfterFunc(*holdFlag, release)
	return release
}

// measureBeside measures load beside a running job, and fails if that job loses its lease.
func measureBeside(b *testing.B, c *client.Client, load func() error) (u usage) {
	err := c.WithLock(b.Context(), "unrelated", func(_ context.Context, l *client.Lease) (err error) {
		least := time.Until(l.Deadline())
		u = measureUsage(func() { err = load() }, func() { least = min(least, time.Until(l.Deadline())) })
		u.leastLeft = least
		return err
	})
	if err != nil {
		b.Fatal(err)
	}
	return u
}

// BenchmarkWaiters lets 20,000 sessions wait for one lock, beside a job that is running, and fails
// unless all of them get it. Unlike jobs, sessions are not held back by their client.
func BenchmarkWaiters(b *testing.B) {
	for _, store := range backlogStores {
		if *waitersFlag+2 > store.quota.Sessions { // the holder and the running job have one too
			continue
		}
		b.Run("store="+store.name, func(b *testing.B) {
			newClient := store.start(b, systemtest.New(b))
			for b.Loop() {
				release := hold(b, newClient(), []string{"table"})
				u := measureBeside(b, newClient(), func() error {
					var waiters errgroup.Group
					for range *waitersFlag {
						c := newClient()
						waiters.Go(func() error { return acquireInSession(b.Context(), c, "table") })
					}
					return waiters.Wait()
				})
				release()
				b.ReportMetric(0, "ns/op")
				b.ReportMetric(u.elapsed.Seconds(), "total-s")
				b.ReportMetric(u.cpu.Seconds(), "cpu-s")
				b.ReportMetric(float64(u.peakBytes>>20), "peak-MiB")
				b.ReportMetric(u.leastLeft.Seconds(), "least-ttl-s")
			}
		})
	}
}

func acquireInSession(ctx context.Context, c *client.Client, lock string) error {
	s, err := c.NewSession(ctx, "waiter")
	if err != nil {
		return err
	}
	_, err = s.Acquire(ctx, lock)
	return errors.Join(err, s.Close())
}

// BenchmarkRunning measures the CPU that running jobs need to keep their leases, in the client and
// the service together.
func BenchmarkRunning(b *testing.B) {
	for _, store := range backlogStores {
		if *runningFlag > store.quota.Sessions {
			continue
		}
		b.Run("store="+store.name, func(b *testing.B) {
			system := systemtest.New(b)
			newClient := store.start(b, system)
			for b.Loop() {
				var started sync.WaitGroup
				started.Add(*runningFlag)
				finish := make(chan struct{})
				work := func(context.Context, *client.Group) error {
					started.Done()
					<-finish
					return nil
				}
				result := spawnAll(system, newClient, *runningFlag, func(i int) job.Task {
					return job.Task{Locks: []client.Claim{client.Lock(fmt.Sprint(i))}, Func: work}
				})
				started.Wait()
				u := measureUsage(func() { time.Sleep(20 * time.Second) }, func() {})
				close(finish)
				if err := <-result; err != nil {
					b.Fatal(err)
				}
				b.ReportMetric(0, "ns/op")
				b.ReportMetric(100*u.cpu.Seconds()/u.elapsed.Seconds(), "core-%")
				b.ReportMetric(float64(u.peakBytes>>20), "peak-MiB")
			}
		})
	}
}

// spawnAll spawns n jobs at once. When all have ended, the channel receives nil or one of their
// errors.
func spawnAll(system *actor.ActorSystem, newClient func() *client.Client, n int, task func(int) job.Task) <-chan error {
	result := make(chan error, 1)
	var err error
	ended, failed := 0, 0
	system.Root.Spawn(actor.PropsFromFunc(func(ctx actor.Context) {
		switch msg := ctx.Message().(type) {
		case *actor.Started:
			for i := range n {
				ctx.Spawn(job.Props(newClient(), task(i)))
			}
		case *job.Done:
			if msg.Err != nil {
				failed++
				err = fmt.Errorf("%d of %d jobs failed, the last with: %w", failed, n, msg.Err)
			}
		case *actor.Terminated:
			ended++
			if ended == n {
				result <- err
				ctx.Stop(ctx.Self())
			}
		}
	}))
	return result
}

// usage is what the whole process has used during a measurement.
type usage struct {
	elapsed, cpu time.Duration
	peakBytes    uint64
	leastLeft    time.Duration // of the running job's lease; see measureBeside
}

// measureUsage runs f, and meanwhile calls sample ten times a second.
func measureUsage(f, sample func()) (u usage) {
	debug.FreeOSMemory()
	start, cpu := time.Now(), processCPU()
	done := make(chan struct{})
	go func() {
		defer close(done)
		f()
	}()
	memory := []metrics.Sample{{Name: "/memory/classes/total:bytes"}, {Name: "/memory/classes/heap/released:bytes"}}
	for {
		sample()
		metrics.Read(memory)
		u.peakBytes = max(u.peakBytes, memory[0].Value.Uint64()-memory[1].Value.Uint64())
		select {
		case <-time.After(100 * time.Millisecond):
		case <-done:
			u.elapsed = time.Since(start)
			u.cpu = processCPU() - cpu
			return u
		}
	}
}

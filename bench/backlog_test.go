//go:build integration && unix

package bench_test

import (
	"context"
	"flag"
	"fmt"
	"net"
	"runtime/debug"
	"runtime/metrics"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/durable"
	"github.com/leasekeeper/lkactor/actors/job"
	"github.com/leasekeeper/lkactor/actors/server"
)

var (
	backlogFlag = flag.Int("backlog", 100_000, "Backlog: the number of jobs that are spawned at once")
	runningFlag = flag.Int("running", 20_000, "Running: the number of jobs that run at once")
)

// backlogStores start a service, and return the function that gives each job its client.
var backlogStores = []struct {
	name  string
	start func(*testing.B, *actor.ActorSystem) func() *client.Client
}{
	{"memory", func(b *testing.B, system *actor.ActorSystem) func() *client.Client {
		return startEngine(b, system, actors.Config{}).Client
	}},
	{"journal", func(b *testing.B, system *actor.ActorSystem) func() *client.Client {
		return startEngine(b, system, actors.Config{Journal: openJournal(b, durable.Config{})}).Client
	}},
	{"dialed", startDialed},
	{"cluster", func(b *testing.B, _ *actor.ActorSystem) func() *client.Client {
		clients, n := startCluster(b).clients, 0
		return func() *client.Client {
			n++
			return clients[n%len(clients)]
		}
	}},
}

// startDialed serves an in-memory engine from this process.
func startDialed(b *testing.B, system *actor.ActorSystem) func() *client.Client {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		b.Fatal(err)
	}
	srv := server.New(startEngine(b, system, actors.Config{}), server.Config{})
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
	held   []string // the locks that are held for the first minute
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
// lock is held.
func BenchmarkBacklog(b *testing.B) {
	for _, store := range backlogStores {
		for _, f := range floods() {
			b.Run(fmt.Sprintf("store=%s/load=%s", store.name, f.name), func(b *testing.B) {
				system := newSystem(b)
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
				}
			})
		}
	}
}

func (f flood) run(b *testing.B, system *actor.ActorSystem, newClient func() *client.Client, jobs int) (u usage) {
	holder, err := newClient().NewSession(b.Context(), "holder")
	for i := 0; err == nil && i < len(f.held); i++ {
		_, err = holder.Acquire(b.Context(), f.held[i])
	}
	if err != nil {
		b.Fatal(err)
	}
	defer holder.Close()
	time.AfterFunc(time.Minute, func() { _ = holder.Close() })

	task := func(i int) job.Task {
		locks := []client.Claim{client.Lock(fmt.Sprint("tables/", i%f.tables)), client.Lock(pool, client.Limit(16))}
		return job.Task{Locks: locks, Func: func(context.Context, *client.Group) error { return nil }}
	}
	err = newClient().WithLock(b.Context(), "unrelated", func(context.Context, *client.Lease) (err error) {
		u = measureUsage(func() { err = <-spawnAll(system, newClient, jobs, task) })
		return err
	})
	if err != nil {
		b.Fatal(err)
	}
	return u
}

// BenchmarkRunning measures the CPU that running jobs need to keep their leases, in the client and
// the service together.
func BenchmarkRunning(b *testing.B) {
	for _, store := range backlogStores {
		b.Run("store="+store.name, func(b *testing.B) {
			system := newSystem(b)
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
				u := measureUsage(func() { time.Sleep(20 * time.Second) })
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
				ctx.Spawn(actor.PropsFromProducer(job.Run(newClient(), task(i))))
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
}

func measureUsage(f func()) (u usage) {
	debug.FreeOSMemory()
	start, cpu := time.Now(), processCPU()
	done := make(chan struct{})
	go func() {
		defer close(done)
		f()
	}()
	memory := []metrics.Sample{{Name: "/memory/classes/total:bytes"}, {Name: "/memory/classes/heap/released:bytes"}}
	for {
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

func processCPU() time.Duration {
	var r syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &r) // it fails only for invalid arguments
	return time.Duration(r.Utime.Nano() + r.Stime.Nano())
}

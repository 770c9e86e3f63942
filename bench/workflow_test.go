package bench_test

import (
	"errors"
	"fmt"
	"runtime"
	"time"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/job"
)

// A step is a task that starts when the steps that it depends on have finished.
type step struct {
	task  job.Task // its name must be unique
	after []string // the names of the other steps
}

// totals adds up the runs of a workflow.
type totals struct {
	jobs    int
	aborts  int
	elapsed time.Duration

	bytes, allocs uint64 // allocated by the whole process during elapsed
}

func (t *totals) nsPerJob() float64 { return float64(t.elapsed) / float64(t.jobs) }

// report replaces the figures of package testing, which are per workflow, with figures per job.
func (t *totals) report(b benchmark) {
	b.ReportMetric(t.nsPerJob(), "ns/op")
	b.ReportMetric(float64(t.bytes)/float64(t.jobs), "B/op")
	b.ReportMetric(float64(t.allocs)/float64(t.jobs), "allocs/op")
	b.ReportMetric(float64(t.jobs)/t.elapsed.Seconds(), "jobs/s")
	b.ReportMetric(float64(t.aborts)/float64(t.jobs), "aborts/job")
}

// A workflow is a scheduler that runs steps, at most maxRunning at a time. It spreads the jobs over
// the clients. After a failure, it starts no more jobs.
type workflow struct {
	clients    []*client.Client
	maxRunning int
	totals     *totals

	ready      []*step
	dependents map[string][]*step
	missing    map[*step]int // the number of dependencies that have not finished
	started    int
	running    int
	err        error
	result     chan error // receives err after the last job
}

// run runs the steps as a workflow, and returns an error unless all of them succeed.
func (s *service) run(steps []*step, maxRunning int, sum *totals) error {
	w := &workflow{
		clients:    s.clients,
		maxRunning: maxRunning,
		totals:     sum,
		dependents: map[string][]*step{},
		missing:    map[*step]int{},
		result:     make(chan error, 1),
	}
	for _, step := range steps {
		w.missing[step] = len(step.after)
		for _, name := range step.after {
			w.dependents[name] = append(w.dependents[name], step)
		}
		if len(step.after) == 0 {
			w.ready = append(w.ready, step)
		}
	}

	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	start := time.Now()
	pid := s.system.Root.Spawn(actor.PropsFromFunc(w.Receive))
	err := <-w.result
	sum.elapsed += time.Since(start)
	runtime.ReadMemStats(&after)
	sum.bytes += after.TotalAlloc - before.TotalAlloc
	sum.allocs += after.Mallocs - before.Mallocs
	if err == nil && w.started != len(steps) {
		err = fmt.Errorf("only %d of %d jobs ran", w.started, len(steps))
	}
	stopErr := s.system.Root.StopFuture(pid).Wait()
	return errors.Join(err, stopErr)
}

func (w *workflow) Receive(ctx actor.Context) {
	switch msg := ctx.Message().(type) {
	case *actor.Started:
		w.startJobs(ctx)
	case *job.Done:
		w.finish(msg)
		w.startJobs(ctx)
	}
}

func (w *workflow) startJobs(ctx actor.Context) {
	for w.err == nil && w.running < w.maxRunning && len(w.ready) > 0 {
		c := w.clients[w.started%len(w.clients)]
		ctx.Spawn(job.Props(c, w.ready[0].task))
		w.ready = w.ready[1:]
		w.started++
		w.running++
	}
	if w.running == 0 {
		w.result <- w.err
	}
}

func (w *workflow) finish(done *job.Done) {
	w.running--
	if done.Err != nil {
		w.err = errors.Join(w.err, fmt.Errorf("%s: %w", done.Name, done.Err))
		return
	}
	w.totals.jobs++
	w.totals.aborts += done.Attempts - 1
	for _, step := range w.dependents[done.Name] {
		w.missing[step]--
		if w.missing[step] == 0 {
			w.ready = append(w.ready, step)
		}
	}
}

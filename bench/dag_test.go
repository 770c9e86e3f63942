package bench_test

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/graph"
	"github.com/leasekeeper/lkactor/actors/job"
	"github.com/leasekeeper/lkactor/actors/testutil/systemtest"
)

const (
	dagJobs    = 2000
	dagTables  = 200
	dagRunning = 32 // jobs that wait for locks or work at once

	// Each job depends on dagDependencies jobs of the previous layer.
	dagLayers       = 10
	dagDependencies = 2

	dagMaxInputs       = 3
	dagDiscoverPercent = 15
	// dagWork is how long a job uses its tables, so that the warehouse can notice an overlap.
	dagWork = time.Millisecond

	// The pool's name sorts after the tables, so a job that discovers a table waits for it with a
	// connection, while other jobs hold their tables and wait for a connection.
	pool        = "warehouse/pool"
	connections = 8
)

// A dagJob reads some tables and writes another, over one connection.
type dagJob struct {
	name       string
	after      []*dagJob
	inputs     []string
	output     string
	discovered string // if set, a second table to write, which is not among the task's locks
	calls      int    // of its work
	finished   atomic.Bool
}

// newDAG returns the jobs of a random DAG.
func newDAG(jobs, tables int, seed uint64) []*dagJob {
	random := rand.New(rand.NewPCG(seed, 0))
	// A few tables are read, and discovered, much more often than the others.
	popular := rand.NewZipf(random, 1.1, 8, uint64(tables-1))
	names := random.Perm(tables) // so that the popular tables do not sort first
	layerSize := (jobs + dagLayers - 1) / dagLayers

	dag := make([]*dagJob, jobs)
	for i := range dag {
		var used []string
		unusedTable := func(pick func() uint64) string {
			for {
				table := fmt.Sprint("tables/", names[pick()])
				if !slices.Contains(used, table) {
					used = append(used, table)
					return table
				}
			}
		}

		j := &dagJob{name: fmt.Sprint("job-", i)}
		j.output = unusedTable(func() uint64 { return random.Uint64N(uint64(tables)) })
		for range random.IntN(dagMaxInputs + 1) {
			j.inputs = append(j.inputs, unusedTable(popular.Uint64))
		}
		if random.IntN(100) < dagDiscoverPercent {
			j.discovered = unusedTable(popular.Uint64)
		}
		if layer := i / layerSize; layer > 0 {
			for range dagDependencies {
				j.after = append(j.after, dag[(layer-1)*layerSize+random.IntN(layerSize)])
			}
		}
		dag[i] = j
	}
	return dag
}

func (j *dagJob) task(w *warehouse) graph.Task {
	locks := []client.Claim{client.Lock(j.output), client.Lock(pool, client.Limit(connections))}
	for _, table := range j.inputs {
		locks = append(locks, client.Lock(table, client.Shared()))
	}
	run := func(ctx context.Context, a graph.Attempt) error { return j.run(ctx, a.Group, w) }
	task := graph.Task{Name: j.name, Locks: locks, Work: graph.Repeat(run)}
	for _, dependency := range j.after {
		task.After = append(task.After, dependency.name)
	}
	return task
}

func (j *dagJob) run(ctx context.Context, g *client.Group, w *warehouse) error {
	j.calls++
	for _, dependency := range j.after {
		if !dependency.finished.Load() {
			return fmt.Errorf("started before %s had finished", dependency.name)
		}
	}
	if j.discovered != "" {
		if _, err := g.Acquire(ctx, j.discovered); err != nil {
			return err
		}
	}
	for _, l := range g.Leases() {
		leave, err := w.enter(l.Scope(), slices.Contains(j.inputs, l.Lock()))
		if err != nil {
			return err
		}
		defer leave()
	}
	if slot, _ := g.Lease(pool).Slot(); slot >= connections {
		return fmt.Errorf("got connection %d from a pool of %d", slot, connections)
	}
	time.Sleep(dagWork)
	if j.finished.Swap(true) {
		return fmt.Errorf("%s finished twice", j.name)
	}
	return nil
}

// A warehouse stands in for the tables and connections. It is safe for concurrent use.
type warehouse struct {
	mutexes sync.Map // from the name of a table or connection to a *sync.RWMutex
}

// enter marks a table or connection as in use, until leave is called. It returns an error if that
// conflicts with another job's use.
func (w *warehouse) enter(name string, readOnly bool) (leave func(), err error) {
	value, _ := w.mutexes.LoadOrStore(name, new(sync.RWMutex))
	mu := value.(*sync.RWMutex)
	switch {
	case readOnly && mu.TryRLock():
		return mu.RUnlock, nil
	case !readOnly && mu.TryLock():
		return mu.Unlock, nil
	}
	return nil, fmt.Errorf("another job is using %s", name)
}

func graphOf(dag []*dagJob, w *warehouse) graph.Graph {
	g := graph.Graph{Name: "dag", ID: "1", Parallel: dagRunning, Logger: slog.New(slog.DiscardHandler)}
	for _, j := range dag {
		g.Tasks = append(g.Tasks, j.task(w))
	}
	return g
}

// runDAG fails unless every job runs once, after its dependencies and without an overlap.
func runDAG(tb testing.TB, c *client.Client, dag []*dagJob, sum *totals) {
	g := graphOf(dag, new(warehouse))
	sum.measure(func() {
		if _, err := graph.Run(tb.Context(), c, g); err != nil {
			tb.Fatal(err)
		}
	})
	for _, j := range dag {
		if !j.finished.Load() {
			tb.Fatalf("%s did not finish", j.name)
		}
		sum.jobs++
		sum.aborts += j.calls - 1
	}
}

func TestDAGHonorsTheJobsFlag(t *testing.T) {
	for _, jobs := range []string{"1", "25"} {
		output := runBenchmarks(t, "DAG/store=memory", "-jobs", jobs)
		if !regexp.MustCompile(`/jobs=` + jobs + `\b`).MatchString(output) {
			t.Errorf("-jobs %s printed:\n%s", jobs, output)
		}
	}
}

// A countingTransport counts the requests that it delivers.
type countingTransport struct {
	client.Transport
	requests atomic.Int64
}

func (c *countingTransport) RoundTrip(ctx context.Context, req *client.Request) (*client.Response, error) {
	c.requests.Add(1)
	return c.Transport.RoundTrip(ctx, req)
}

// checkRequestsPerJob fails if run needs more than limit requests for each job of a DAG.
func checkRequestsPerJob(t *testing.T, limit float64, run func(*testing.T, *service, []*dagJob)) {
	synctest.Test(t, func(t *testing.T) {
		system := systemtest.New(t)
		counter := &countingTransport{Transport: startEngine(t, system, actors.Config{}).Transport()}
		c := client.New(counter)
		defer c.Close()
		run(t, &service{system: system, clients: []*client.Client{c}}, newDAG(dagJobs, dagTables, 0))
		perJob := float64(counter.requests.Load()) / dagJobs
		t.Logf("%.2f requests per job", perJob)
		if perJob > limit {
			t.Errorf("want at most %v", limit)
		}
	})
}

// A job opens a session, sends one acquire and closes the session. Some poll, or discover a lock.
func TestJobsNeedFewRequests(t *testing.T) {
	checkRequestsPerJob(t, 3.4, func(t *testing.T, s *service, dag []*dagJob) {
		w := new(warehouse)
		var tasks []job.Task
		for _, j := range dag {
			j.after = nil
			run := func(ctx context.Context, g *client.Group) error { return j.run(ctx, g, w) }
			tasks = append(tasks, job.Task{Name: j.name, Locks: j.task(w).Locks, Func: run})
		}
		s.runJobs(t, tasks, dagRunning, new(totals))
	})
}

func TestDAGNeedsFewRequests(t *testing.T) {
	checkRequestsPerJob(t, 3.4, func(t *testing.T, s *service, dag []*dagJob) {
		runDAG(t, s.clients[0], dag, new(totals))
	})
}

func TestDAGChecksDependencies(t *testing.T) {
	dag := newDAG(100, 20, 0)
	g := graphOf(dag[len(dag)-1:], new(warehouse))
	g.Tasks[0].After = nil
	_, err := graph.Run(t.Context(), startInMemory(t).clients[0], g)
	if err == nil || !strings.Contains(err.Error(), "started before") {
		t.Errorf("got error %v, want a job that started too early", err)
	}
}

func TestDAGChecksOverlaps(t *testing.T) {
	for _, test := range []struct {
		inUse    string
		readOnly bool
		wantErr  bool
	}{
		{inUse: "tables/in", readOnly: true},
		{inUse: "tables/in", wantErr: true},
		{inUse: "tables/out", readOnly: true, wantErr: true},
		{inUse: "tables/late", readOnly: true, wantErr: true},
		{inUse: pool + "#0", wantErr: true},
	} {
		w := new(warehouse)
		if _, err := w.enter(test.inUse, test.readOnly); err != nil {
			t.Fatal(err)
		}
		j := &dagJob{name: "job", inputs: []string{"tables/in"}, output: "tables/out", discovered: "tables/late"}
		_, err := graph.Run(t.Context(), startInMemory(t).clients[0], graphOf([]*dagJob{j}, w))
		if (err != nil) != test.wantErr {
			t.Errorf("%+v: got error %v", test, err)
		}
	}
}

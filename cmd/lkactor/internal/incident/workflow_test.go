package incident

import (
	"context"
	"encoding/json"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/admin"
	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/durable"
	"github.com/leasekeeper/lkactor/actors/testutil/systemtest"
)

// A task writes the file with its name, and reads those of its parents.
type task struct {
	name    string
	parents []*task
	work    time.Duration

	done                  chan struct{}
	ready, started, ended time.Time
}

// newWorkflow returns layers of tasks with up to four parents each, and a last task that merges
// them.
func newWorkflow(seed uint64) (tasks []*task) {
	random := rand.New(rand.NewPCG(seed, 0))
	var previous []*task
	for layer, width := range []int{3, 12, 12, 6, 1} {
		var current []*task
		for i := range width {
			t := &task{name: fmt.Sprint(layer, "-", i), done: make(chan struct{})}
			t.work = time.Duration(1+random.IntN(3_000_000)) * time.Microsecond
			for _, p := range random.Perm(len(previous))[:min(len(previous), 1+random.IntN(4))] {
				t.parents = append(t.parents, previous[p])
			}
			if width == 1 {
				t.parents = tasks
			}
			current = append(current, t)
		}
		tasks = append(tasks, current...)
		previous = current
	}
	return tasks
}

func (t *task) run(ctx context.Context, c *client.Client, run string) error {
	defer close(t.done)
	locks := []client.Claim{client.Lock(t.name), client.Lock("pool", client.Limit(6))}
	for _, parent := range t.parents {
		<-parent.done
		locks = append(locks, client.Lock(parent.name, client.Shared()))
	}
	t.ready = time.Now()
	_, err := c.Run(ctx, client.Job{Name: run + t.name, Locks: locks}, func(context.Context, *client.Group) error {
		t.started = time.Now()
		time.Sleep(t.work)
		return nil
	})
	t.ended = time.Now()
	return err
}

// truePath returns the critical path according to the dependencies.
func truePath(tasks []*task) (path []*task) {
	for len(tasks) > 0 {
		last := slices.MaxFunc(tasks, func(a, b *task) int { return a.ended.Compare(b.ended) })
		path = slices.Insert(path, 0, last)
		tasks = last.parents
	}
	return path
}

// withHistory runs jobs on an engine with a fake clock, and returns its data directory.
func withHistory(t *testing.T, jobs func(*testing.T, *client.Client)) (dir string) {
	dir = t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		journal, err := durable.Open(dir, durable.Config{})
		if err != nil {
			t.Fatal(err)
		}
		defer journal.Close()
		engine, err := actors.Start(systemtest.New(t), actors.Config{Journal: journal})
		if err != nil {
			t.Fatal(err)
		}
		defer engine.Stop(context.Background())
		c := engine.Client()
		if _, err := admin.New(c).GetLock(t.Context(), "pool"); err != nil { // waits for the election
			t.Fatal(err)
		}
		jobs(t, c)
	})
	return dir
}

func TestCriticalPathMatchesTheTrueDependencies(t *testing.T) {
	runs := make(map[string][]*task)
	dir := withHistory(t, func(t *testing.T, c *client.Client) {
		var jobs sync.WaitGroup
		for i := range 4 {
			run := fmt.Sprint("run", i, "/")
			runs[run] = newWorkflow(uint64(i))
			for _, task := range runs[run] {
				jobs.Go(func() {
					if err := task.run(t.Context(), c, run); err != nil {
						t.Error(err)
					}
				})
			}
			time.Sleep(3 * time.Second)
		}
		jobs.Wait()
	})

	for run, tasks := range runs {
		output, err := runExplain(t, "--critical-path", run, "--json", dir)
		if err != nil {
			t.Fatal(err)
		}
		var got struct {
			Total   float64 `json:"total_seconds"`
			Worked  float64 `json:"worked_seconds"`
			Between float64 `json:"between_seconds"`
			Waits   []struct{ Seconds float64 }
			Path    []struct {
				Client string
				Guess  bool
				Waited float64 `json:"waited_seconds"`
				Worked float64 `json:"worked_seconds"`
			}
		}
		if err := json.Unmarshal([]byte(output), &got); err != nil {
			t.Fatal(err)
		}
		wantTime := func(what string, got float64, want time.Duration) {
			if math.Abs(got-want.Seconds()) > 1e-5 {
				t.Errorf("%s%s: got %vs, want %v", run, what, got, want)
			}
		}
		want := truePath(tasks)
		if len(got.Path) != len(want) {
			t.Fatalf("%s: got %s, want %d steps", run, output, len(want))
		}
		for i, step := range got.Path {
			if step.Client != run+want[i].name || step.Guess {
				t.Errorf("step %d is %+v, want %s", i, step, run+want[i].name)
			}
			// The history shows a wait only once its acquire is logged, which the leader may delay.
			const maxHold = 2 * time.Millisecond
			held := min(max(time.Duration(step.Worked*float64(time.Second))-want[i].work, 0), maxHold)
			wantTime(want[i].name+" waited", step.Waited, want[i].started.Sub(want[i].ready)-held)
			wantTime(want[i].name+" worked", step.Worked, want[i].work+held)
		}
		total := want[len(want)-1].ended.Sub(want[0].ready)
		parts := got.Worked + got.Between
		for _, wait := range got.Waits {
			parts += wait.Seconds
		}
		wantTime("total", got.Total, total)
		wantTime("sum of the parts", parts, total)
		if len(got.Waits) < 2 {
			t.Errorf("%s has waited only for %+v, so the runs do not overlap enough", run, got.Waits)
		}
	}
}

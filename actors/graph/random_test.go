package graph_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/leasekeeper/lkactor/actors/graph"
	"github.com/leasekeeper/lkactor/actors/locktest"
)

// TestRandomGraphs interrupts runs and deletes records. Whenever a run succeeds, no task may have
// stale input: the latest attempt of each parent must have succeeded, and must have started before
// the latest attempt of the task.
func TestRandomGraphs(t *testing.T) {
	successes := 0
	for seed := range uint64(100) {
		locktest.Run(t, func(t *testing.T, env *locktest.Env) {
			random := rand.New(rand.NewPCG(seed, 0))
			var mu sync.Mutex
			began, succeeded := map[string]time.Time{}, map[string]time.Time{}
			l, g := new(ledger), night()
			for i := range 6 {
				name, duration := fmt.Sprint(i), time.Duration(1+random.IntN(999))*time.Millisecond
				note := func(times map[string]time.Time) {
					mu.Lock()
					defer mu.Unlock()
					times[name] = time.Now()
				}
				work := func(ctx context.Context, a graph.Attempt) error {
					note(began)
					err := sleep(duration)(ctx, a)
					if err == nil {
						note(succeeded)
					}
					return err
				}
				kinds := []graph.Task{task(name, work), l.task(name, name, work), l.checkpoint(name, work)}
				g.Tasks = append(g.Tasks, kinds[random.IntN(len(kinds))])
				for parent := range i {
					if random.IntN(3) == 0 {
						g.Tasks[i].After = append(g.Tasks[i].After, fmt.Sprint(parent))
					}
				}
			}
			for range 10 {
				limit := time.Duration(random.IntN(3000))*time.Millisecond + time.Microsecond // no task ends at that instant
				ctx, cancel := context.WithTimeout(t.Context(), limit)
				results, err := graph.Run(ctx, env.Client, g)
				cancel()
				if err == nil {
					successes++
					for _, task := range g.Tasks {
						for _, parent := range task.After {
							if succeeded[parent].Before(began[parent]) || !began[parent].Before(began[task.Name]) {
								t.Errorf("seed %d: %s is older than %s: %v", seed, task.Name, parent, results)
							}
						}
					}
				}
				if random.IntN(4) == 0 {
					l.Forget(fmt.Sprint("g/", random.IntN(6)), "1")
				}
			}
		})
	}
	if successes < 100 {
		t.Errorf("only %d runs have succeeded", successes)
	}
}

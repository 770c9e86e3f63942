//go:build integration

package actors_test

import (
	"errors"
	"fmt"
	"runtime"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/client"
)

func TestFinishedJobsLeaveLittleMemory(t *testing.T) {
	const jobs, workers, limit = 300_000, 50, 30 << 20
	liveBytes := func() int {
		var stats runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&stats)
		return int(stats.HeapAlloc + stats.StackInuse)
	}
	_, c := start(t, actors.Config{})
	idle := liveBytes()
	g, ctx := errgroup.WithContext(t.Context())
	for worker := range workers {
		g.Go(func() error {
			for i := worker; i < jobs; i += workers {
				s, err := c.NewSession(ctx, fmt.Sprint("export@host-", i), client.SessionTTL(24*time.Hour),
					client.Metadata(map[string]string{"host": fmt.Sprint("host-", i), "pid": fmt.Sprint(i)}))
				if err != nil {
					return err
				}
				_, err = s.Acquire(ctx, fmt.Sprint("exports/", i))
				if err = errors.Join(err, s.Close()); err != nil {
					return err
				}
			}
			return nil
		})
	}
	if err := g.Wait(); err != nil {
		t.Fatal(err)
	}
	growth := liveBytes() - idle
	t.Logf("%d jobs left %.1f MiB", jobs, float64(growth)/(1<<20))
	if growth > limit {
		t.Errorf("want at most %d MiB", limit>>20)
	}
}

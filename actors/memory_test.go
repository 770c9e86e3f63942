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
	const (
		jobs    = 300_000
		workers = 50
		// At this rate, the sequencer fills both generations of its responses to duplicate closes,
		// which have up to 16 MiB each.
		limit = (30 + 2*16) << 20 // bytes
	)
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
				host := fmt.Sprint("host-", i)
				metadata := map[string]string{"host": host, "pid": fmt.Sprint(i)}
				s, err := c.NewSession(ctx, "export@"+host, client.SessionTTL(24*time.Hour), client.Metadata(metadata))
				if err != nil {
					return err
				}
				_, err = s.Acquire(ctx, fmt.Sprint("exports/", i))
				closeErr := s.Close()
				if err := errors.Join(err, closeErr); err != nil {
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

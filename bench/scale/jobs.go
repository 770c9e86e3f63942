//go:build linux

package main

import (
	"context"
	"fmt"
	"io/fs"
	"log"
	"path/filepath"
	"slices"
	"time"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/bench/internal/harness"
	"github.com/leasekeeper/lkactor/bench/internal/report"
)

const (
	samples = 10
	// Memory and disk usage after the first warmUp samples may be at most maxGrowth times the peak
	// during those samples. The log grows until its second snapshot, so a very short run fails this
	// check.
	warmUp    = 5
	maxGrowth = 1.25
)

// manyJobs runs n jobs with unique session and lock names on one server. It fails if the server's
// memory or disk usage keeps growing, as it would if finished jobs left state behind.
func manyJobs(ctx context.Context, binary string, n int) (*report.Result, error) {
	cluster, err := harness.NewCluster(binary, 1)
	if err != nil {
		return nil, err
	}
	defer cluster.Close()
	if _, err := cluster.Start(ctx); err != nil {
		return nil, err
	}
	c, err := client.Dial(ctx, client.Config{Endpoints: cluster.Endpoints(0)})
	if err != nil {
		return nil, err
	}
	defer c.Close()

	r := &report.Result{
		Name:    "jobs",
		Setup:   fmt.Sprintf("One server and %d concurrent jobs.", concurrency),
		Columns: []string{"Finished jobs", "Jobs/s", "RSS MiB", "Anonymous MiB", "State MiB", "History MiB"},
		Chart:   &report.Chart{Title: "Memory and disk by the number of finished jobs", Columns: []int{2, 3, 4}},
	}
	server := cluster.Members[0]
	step := n / samples
	var rss, disk []float64
	startJob := harness.GoJobs(c)
	for sample := range samples {
		start := time.Now()
		err := forEach(step, func(i int) error {
			lock := fmt.Sprintf("exports/customers/daily/partition-%07d", sample*step+i)
			job, err := startJob(ctx, lock, harness.DefaultTTL)
			if err != nil {
				return err
			}
			if !job.Finish() {
				return fmt.Errorf("%s: closing the session failed", lock)
			}
			return nil
		})
		if err != nil {
			return nil, err
		}
		memory, err := server.Memory()
		if err != nil {
			return nil, err
		}
		rss = append(rss, memory.Current)
		// The history is meant to grow, up to a limit of its own, so it is not part of the check.
		history := diskMiB(filepath.Join(server.Data, "history"))
		disk = append(disk, stateMiB(server.Data))
		finished := (sample + 1) * step
		rate := float64(step) / time.Since(start).Seconds()
		r.Add(finished, rate, rss[sample], memory.Anonymous, disk[sample], history)
		log.Printf("%d jobs finished", finished)
	}

	for name, usage := range map[string][]float64{"memory": rss, "disk": disk} {
		before := slices.Max(usage[:warmUp])
		after := slices.Max(usage[warmUp:])
		if after > maxGrowth*before {
			return r, fmt.Errorf("%s grew from %.0f to %.0f MiB after %d jobs", name, before, after, warmUp*step)
		}
	}
	return r, nil
}

// stateMiB returns the size of a data directory without its history.
func stateMiB(dataDir string) float64 {
	return diskMiB(filepath.Join(dataDir, "wal")) + diskMiB(filepath.Join(dataDir, "snapshots"))
}

func diskMiB(dir string) (size float64) {
	_ = filepath.Walk(dir, func(_ string, info fs.FileInfo, err error) error {
		if err == nil { // old snapshots can vanish during the walk
			size += float64(info.Size()) / (1 << 20)
		}
		return nil
	})
	return size
}

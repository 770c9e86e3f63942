//go:build linux

// Scale measures the limits of a deployment.
//
// Usage:
//
//	go run ./bench/scale [flags] sessions  # many sessions survive kill -9 of the leader
//	go run ./bench/scale [flags] jobs      # memory and disk stay flat over many jobs
//	go run ./bench/scale [flags] ttl       # the shortest TTL that survives a member failure
//	go run ./bench/scale [flags] history   # the size of a day's history, and the cost of questions
//	go run ./bench/scale [flags] replay    # the speed of replay, on actors and inline
//	go run ./bench/scale [flags] logs      # the cost of explain and check, compared with replay
package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/leasekeeper/lkactor/bench/internal/harness"
	"github.com/leasekeeper/lkactor/bench/internal/report"
)

// concurrency is the number of jobs that start at the same time.
const concurrency = 512

func main() {
	n := flag.Uint("n", 0,
		"number of sessions (default 30000), jobs (1000000), ttl rounds (3), hours of history (24), replay rounds (7)\n"+
			"or percent of the logs' sizes (100)")
	harness.Main(func(ctx context.Context, binary string) (*report.Result, error) {
		switch strings.Join(flag.Args(), " ") {
		case "sessions":
			return manySessions(ctx, binary, cmp.Or(int(*n), defaultSessions))
		case "jobs":
			return manyJobs(ctx, binary, cmp.Or(int(*n), 1_000_000))
		case "ttl":
			return shortestTTL(ctx, binary, cmp.Or(int(*n), 3))
		case "history":
			return longHistory(ctx, binary, time.Duration(cmp.Or(*n, 24))*time.Hour)
		case "replay":
			return replaySpeed(ctx, binary, cmp.Or(int(*n), 7))
		case "logs":
			return readLogs(ctx, binary, cmp.Or(int(*n), 100))
		}
		return nil, errors.New("usage: scale [flags] sessions|jobs|ttl|history|replay|logs")
	})
}

// forEach calls f concurrently for 0 to n-1, and returns the first error.
func forEach(n int, f func(i int) error) error {
	var g errgroup.Group
	for first := range min(n, concurrency) {
		g.Go(func() error {
			for i := first; i < n; i += concurrency {
				if err := f(i); err != nil {
					return err
				}
			}
			return nil
		})
	}
	return g.Wait()
}
